import { millis, perSecond, percent } from "../core/format";
import { describeChange, isOngoing, toneOf } from "../start/changes";
import { type Overview, secondsWithData } from "../start/services";
import type { Column } from "../ui/Table";
import type { Call } from "./calls";

/** The rate, the failures and the latency of calls in the whole range. */
export function figureColumns(overview: Overview): Column<Call>[] {
  const seconds = secondsWithData(overview);
  return [
    ["Rate", ({ requests }) => perSecond(requests / seconds), "number"],
    ["Failed", ({ failures, requests }) => percent(failures / requests), "number"],
    ["Mean latency", ({ meanMs }) => millis(meanMs ?? NaN), "number"],
  ];
}

export function CallChanges({ call }: { call: Call }) {
  return (
    <>
      {call.changes.map((change) => (
        <div class={`note ${isOngoing(change) ? toneOf([change]) : ""}`}>{describeChange(change, "calls")}</div>
      ))}
    </>
  );
}

export const changedAndBusiestFirst = (a: Call, b: Call) =>
  Number(b.changes.some(isOngoing)) - Number(a.changes.some(isOngoing)) || b.requests - a.requests;
