import type { Labels } from "../core/api";
import { clock, count, millis, percent } from "../core/format";
import type { Cause } from "../core/responses";
import { settings } from "../core/status";
import { filterHref, filters, labelTitle, valueTitle } from "./scope";

/** A cause, as a link that filters by its labels. With `isFiltered`, the link keeps the present filters. */
export function CauseRow({ cause, isFiltered }: { cause: Cause; isFiltered: boolean }) {
  const outcome = Object.entries(cause.outcome).map(([name, value]) => `${labelTitle(name)} ${valueTitle(value)}`);
  const periods = `${clock(cause.start)}–${clock(cause.end)}, compared with ${clock(cause.earlierStart)}–${clock(cause.earlierEnd)}`;
  const details = (
    <div class="note">
      {describeFigures(cause)} · {periods}
    </div>
  );
  if (!Object.keys(cause.labels).length) {
    return (
      <div class="cause row-link outcome">
        The {describeKind(cause)} have {outcome.join(", ")}.{details}
      </div>
    );
  }

  const content = (
    <>
      <strong class={cause.kind === "failures" ? "bad" : "warn"}>{percent(Math.round(cause.share * 100) / 100)}</strong>{" "}
      <div>
        of the {describeKind(cause)}: <Place labels={{ ...cause.labels, ...cause.implied }} />
        {outcome.length > 0 && `, with ${outcome.join(", ")}`}
        {details}
      </div>
    </>
  );
  // The span metrics have no label for the instance, so the graphs cannot be filtered by it.
  const { instance, ...labels } = cause.labels;
  if (!Object.keys(labels).length) return <div class="cause row-link">{content}</div>;
  const target = isFiltered ? { ...filters(), ...labels } : labels;
  return (
    <a class="cause row-link" href={filterHref(target)} aria-current={!isFiltered && areEqual(labels, filters())}>
      {content}
    </a>
  );
}

const areEqual = (a: Labels, b: Labels) => Object.keys({ ...a, ...b }).every((name) => a[name] === b[name]);

function describeKind(cause: Cause): string {
  if (cause.kind === "failures") return "additional failures";
  if (cause.kind === "slow") return "additional slow requests";
  const isMore =
    cause.requests / (cause.end - cause.start) > cause.earlierRequests / (cause.earlierEnd - cause.earlierStart);
  return isMore ? "additional traffic" : "lost traffic";
}

function describeFigures(cause: Cause): string {
  const { kind, requests, earlierRequests, meanMs = NaN, earlierMeanMs = NaN } = cause;
  const about = cause.isEstimated ? "about " : "";
  if (kind === "slow")
    return `mean latency from ${millis(earlierMeanMs)} to ${millis(meanMs)} in ${about}${count(requests)} requests`;
  const ratio = (part: number, all: number) => (kind === "traffic" ? count(all) : `${count(part)} of ${count(all)}`);
  const before = earlierRequests ? `before ${ratio(cause.earlierCount, earlierRequests)}` : "no such requests before";
  return `${about}${ratio(cause.count, requests)} requests, ${before}`;
}

/** "Payment/Charge in eu-1, version 2.4.0" */
function Place({ labels }: { labels: Labels }) {
  const { [settings.names.spanName]: operation, region, ...others } = labels;
  const parts = Object.entries(others).map(([name, value]) => [
    ", ",
    `${labelTitle(name)} `,
    <b>{valueTitle(value)}</b>,
  ]);
  if (region !== undefined) parts.unshift([operation === undefined ? "" : " ", "in ", <b>{valueTitle(region)}</b>]);
  if (operation !== undefined) parts.unshift(["", <b>{valueTitle(operation)}</b>]);
  return <>{parts.flat().slice(1)}</>;
}
