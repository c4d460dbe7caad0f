// Says which requests a figure covers.
import type { Labels } from "./api";
import { clock } from "./format";
import { isLive, period } from "./time";
import { selectedLabels } from "./url";

/** " in production, eu-1", or nothing if no name is given. */
export function describePlace(names: (string | null | undefined)[]): string {
  const given = names.filter(Boolean);
  return given.length ? ` in ${given.join(", ")}` : "";
}

/** "from 14:00 to 15:00 in production, eu-1": the selected range, and what the selectors choose. */
export function describeCoverage(more: Labels = {}): string {
  const { start, end } = period.value;
  const place = describePlace(Object.values({ ...selectedLabels.value, ...more }));
  return `from ${clock(start * 1000)} to ${isLive.value ? "now" : clock(end * 1000)}${place}`;
}
