import { computed } from "@preact/signals";
import { REFRESH_MS, now } from "./status";
import { parameters, update, view } from "./url";

/** A time range in milliseconds. Both ends are multiples of the step. */
export interface Range {
  start: number;
  end: number;
  step: number;
}

export const [SECOND, MINUTE, HOUR, DAY] = [1000, 60_000, 3_600_000, 86_400_000];
const UNITS: Record<string, number> = { ms: 1, s: SECOND, m: MINUTE, h: HOUR, d: DAY, w: 7 * DAY, y: 365 * DAY };
const STEPS = "10s 30s 1m 2m 5m 10m 30m 1h 2h 6h 12h 1d 1w".split(" ").map((text) => parseDuration(text)!);
const MAX_STEPS = 200;

export const isUtc = computed(() => parameters.value.tz === "utc");
export const from = computed(() => parameters.value.from ?? (view.value === "incidents" ? "now-30d" : "now-1h"));
export const to = computed(() => parameters.value.to ?? "now");

/** The range of graphs. */
export const range = computed<Range>(() => {
  const [start, end] = [parseTime(from.value), parseTime(to.value)];
  if (start === undefined || end === undefined || start >= Math.min(end, now.value))
    return align(now.value - HOUR, now.value);
  return align(start, Math.min(end, now.value));
});

/** The time of the last refresh. Long ranges change slowly, and are loaded less often. */
export const refreshedAt = computed(() => floorTo(now.value, range.value.step <= MINUTE ? REFRESH_MS : MINUTE));

/** Whether the range reaches up to the present. Only then do firing alerts belong to it. */
export const isLive = computed(() => range.value.end + range.value.step > now.value);

/** The range in seconds, as the API takes it. It includes the last step, which is not yet full. */
export const period = computed(() => {
  const { start, end } = range.value;
  return { start: start / 1000, end: (isLive.value ? Math.max(end, refreshedAt.value) : end) / 1000 };
});

export function zoomTo(start: number, end: number) {
  const margin = Math.max(0, MINUTE - (end - start)) / 2;
  update({ from: toIso(start - margin), to: toIso(end + margin) });
}

export function zoomOut() {
  const { start, end } = range.value;
  const half = (end - start) / 2;
  if (end + half < now.value) zoomTo(start - half, end + half);
  else update({ from: `now-${toDuration(4 * half)}`, to: undefined });
}

/** Reads `now`, `now-3h`, Unix milliseconds, or a date with a time, which is in the chosen time zone unless it names one. */
export function parseTime(text: string): number | undefined {
  const relative = /^now(?:-(.+))?$/.exec(text);
  let time = NaN;
  if (relative) time = now.value - (parseDuration(relative[1] ?? "0s") ?? NaN);
  else if (/^\d{12,13}$/.test(text)) time = Number(text);
  else if (/^\d{4}-\d\d-\d\d/.test(text)) {
    const iso = text.length === 10 ? `${text}T00:00` : text.replace(" ", "T");
    time = Date.parse(isUtc.value && /T[\d:.]+$/.test(iso) ? `${iso}Z` : iso);
  }
  return time >= 0 ? time : undefined;
}

/** Reads a duration of PromQL, such as `1h30m`. */
export function parseDuration(text: string): number | undefined {
  if (!/^(\d+(ms|[smhdwy]))+$/.test(text)) return undefined;
  return [...text.matchAll(/(\d+)(\D+)/g)].reduce((sum, [, count, unit]) => sum + Number(count) * UNITS[unit], 0);
}

/** Writes a duration of PromQL. */
export function toDuration(ms: number): string {
  const unit = ["d", "h", "m"].find((name) => ms % UNITS[name] === 0) ?? "s";
  return Math.round(ms / UNITS[unit]) + unit;
}

export const toIso = (ms: number) => `${new Date(ms).toISOString().slice(0, 19)}Z`;
export const floorTo = (value: number, step: number) => Math.floor(value / step) * step;

function align(start: number, end: number): Range {
  const step = STEPS.find((step) => (end - start) / step <= MAX_STEPS) ?? STEPS.at(-1)!;
  const last = floorTo(end, step);
  return { start: Math.min(floorTo(start, step), last - step), end: last, step };
}
