import { clock, millis, number, percent } from "../core/format";
import type { Change } from "../core/responses";

/** A change or an incident. */
type Episode = Pick<Change, "kind" | "since" | "until">;

export const isOngoing = ({ until }: Episode) => until === null;
export const ongoingFirst = (a: Episode, b: Episode) => Number(isOngoing(b)) - Number(isOngoing(a));

export const describeTime = ({ since, until }: Episode) =>
  until === null ? `since ${clock(since)}` : `from ${clock(since)} to ${clock(until)}`;

export function describeChange(change: Change, noun = "requests"): string {
  const { kind, now, usual, meanMs = NaN, usualMeanMs = NaN } = change;
  const when = describeTime(change);
  switch (kind) {
    case "stopped":
      return `no ${noun} ${when}`;
    case "traffic":
      return `${number(now)} ${noun}/s ${when}, usually ${number(usual)}`;
    case "failures":
      return `${percent(now)} of ${noun} ${isOngoing(change) ? "fail" : "failed"} ${when}, usually ${percent(usual)}`;
    case "slow": {
      const rise = `mean latency went from ${millis(usualMeanMs)} to ${millis(meanMs)} at ${clock(change.since)}`;
      return change.until === null ? rise : `${rise}, until ${clock(change.until)}`;
    }
  }
}

/** The class that gives the colour of the worst ongoing change or incident. */
export function toneOf(episodes: Episode[]): "bad" | "warn" | "muted" {
  const ongoing = episodes.filter(isOngoing);
  if (ongoing.some(({ kind }) => kind === "failures" || kind === "stopped")) return "bad";
  return ongoing.length ? "warn" : "muted";
}
