import { describeCoverage } from "../core/coverage";
import { clock, count, dollars, duration, percent } from "../core/format";
import { useLoad } from "../core/load";
import { labelTitle, valueTitle } from "../service/scope";
import { Card, Problem } from "../ui/Card";
import { Table } from "../ui/Table";
import { type Change, MIN_DIFFERENCE_DOLLARS, type Part, loadChange } from "./change";
import { MissingPrices } from "./prices";

const costs = (change: Change) => [change.before, change.after].map(dollars);
const calls = (change: Change) => [change.callsBefore, change.callsAfter].map(count);
const costsPerCall = (change: Change) =>
  [change.before / change.callsBefore, change.after / change.callsAfter].map(dollars);

/** The change of the cost against the previous period, with the label values that account for it. */
export function CostChange({ matchers, groupings }: { matchers: string[]; groupings?: string[] }) {
  const { data, error, isStale } = useLoad(groupings && [matchers, groupings], (signal) =>
    loadChange(matchers, groupings!, signal),
  );
  const note = data && `${describeCoverage()}, against the ${duration(data.earlier.end - data.earlier.start)} before`;
  return (
    <Card title="Change in cost" note={note} isStale={isStale}>
      <Problem error={error} />
      {data && <p>{describeTotal(data.total, data.isComparable)}</p>}
      {data && data.since > data.earlier.start && (
        <p class="message">
          Tokens were first counted at about {clock(data.since)}. Choose a shorter range to compare two complete
          periods.
        </p>
      )}
      {data && data.parts.length > 0 && <Parts parts={data.parts} />}
      {data && <MissingPrices models={data.unpriced} />}
    </Card>
  );
}

function describeTotal(total: Change | undefined, isComparable: boolean): string {
  if (!total) return "Neither period has tokens with a price.";
  const { before, after } = total;
  if (!isComparable) return `The cost is ${dollars(after)}. The earlier period has too little data to compare.`;
  if (Math.abs(after - before) < MIN_DIFFERENCE_DOLLARS) return `The cost is ${dollars(after)} in both periods.`;
  const amount = `${after > before ? "rose" : "fell"} by ${percent(Math.abs(after / before - 1))}`;
  const sentence = `The cost ${amount}, from ${costs(total).join(" to ")}.`;
  if (!total.callsBefore || !total.callsAfter) return sentence;
  const perCall = costsPerCall(total).join(" to ");
  return `${sentence} The number of calls went from ${calls(total).join(" to ")}, and the cost per call from ${perCall}.`;
}

function Parts({ parts }: { parts: Part[] }) {
  return (
    <>
      <Table
        label="Label values that account for the change"
        rows={parts}
        columns={[
          ["Label value", ({ label, value }) => [<span class="muted">{labelTitle(label)} </span>, valueTitle(value)]],
          ["Share of the change", ({ share }) => percent(share), "number"],
          ["Cost", (part) => costs(part).join(" → "), "number"],
          ["Calls", (part) => calls(part).join(" → "), "number"],
          ["Cost per call", (part) => costsPerCall(part).join(" → "), "number"],
        ]}
      />
      <p class="note">
        Each label divides the same change, so the shares do not add up. A share is above 100 % if other values of its
        label have moved the other way.
      </p>
    </>
  );
}
