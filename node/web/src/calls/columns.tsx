import { millis, perSecond, percent } from "../core/format";
import type { CallSummary, Overview } from "../core/responses";
import { describeChange, toneOf } from "../start/changes";
import { secondsWithData } from "../start/services";
import type { Column } from "../ui/Table";

/** The rate, the failures and the latency of calls in the whole range. */
export function figureColumns(overview: Overview): Column<CallSummary>[] {
  const seconds = secondsWithData(overview);
  return [
    ["Rate", ({ requests }) => perSecond(requests / seconds), "number"],
    ["Failed", ({ failures, requests }) => percent(failures / requests), "number"],
    ["Mean latency", ({ meanMs }) => millis(meanMs ?? NaN), "number"],
  ];
}

export function CallChanges({ call }: { call: CallSummary }) {
  return (
    <>
      {call.changes.map((change) => (
        <div class={`note ${toneOf([change])}`}>{describeChange(change)}</div>
      ))}
    </>
  );
}

export const changedAndBusiestFirst = (a: CallSummary, b: CallSummary) =>
  Math.sign(b.changes.length) - Math.sign(a.changes.length) || b.requests - a.requests;
