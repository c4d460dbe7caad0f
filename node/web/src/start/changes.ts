import { describePlace } from "../core/coverage";
import { clock, millis, perSecond, percent } from "../core/format";
import type { Change } from "../core/responses";
import { isLive } from "../core/time";

/** A change or an incident. */
type Episode = Pick<Change, "kind" | "since" | "until">;

export const isOngoing = ({ until }: Episode) => until === null;
export const ongoingFirst = (a: Episode, b: Episode) => Number(isOngoing(b)) - Number(isOngoing(a));

/** Whether the range reaches up to the present, and none of these goes on. */
export const areOver = (episodes: Episode[]) => isLive.value && !episodes.some(isOngoing);

export const describeTime = ({ since, until }: Omit<Episode, "kind">) =>
  until === null ? `since ${clock(since)}` : `from ${clock(since)} to ${clock(until)}`;

/** "16 % of requests in eu-1 failed since 14:32, up from 0.1 %" */
export function describeChange(change: Change): string {
  const { kind, now, usual, callee, environment, region } = change;
  const subject = (callee === null ? "requests" : "calls") + describePlace([environment, region]);
  const when = describeTime(change);
  switch (kind) {
    case "stopped":
      return `no ${subject} ${when}`;
    case "traffic":
      return `${subject}: ${perSecond(now)} ${when}, down from ${perSecond(usual)}`;
    case "failures":
      return `${percent(now)} of ${subject} failed ${when}, up from ${percent(usual)}`;
    case "slow":
      return `${subject} took ${millis(now)} on average ${when}, up from ${millis(usual)}`;
  }
}

/** "4 ms → 310 ms" */
export function summarizeChange({ kind, now, usual }: Change): string {
  const format = { failures: percent, slow: millis, traffic: perSecond, stopped: perSecond }[kind];
  return `${format(usual)} → ${format(now)}${kind === "failures" ? " failed" : ""}`;
}

/** The class that gives the colour of the worst change or incident, whether or not it has ended since. */
export function toneOf(episodes: Episode[]): "bad" | "warn" | "muted" {
  if (episodes.some(({ kind }) => kind === "failures" || kind === "stopped")) return "bad";
  return episodes.length ? "warn" : "muted";
}
