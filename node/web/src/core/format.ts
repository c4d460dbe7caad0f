import type { Labels } from "./api";
import { now } from "./status";
import { DAY, HOUR, MINUTE, SECOND, isUtc } from "./time";

export type Format = (value: number) => string;

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const threeDigits = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const twoDigits = new Intl.NumberFormat("en", { maximumSignificantDigits: 2 });
const twoDecimals = new Intl.NumberFormat("en", { minimumFractionDigits: 2, maximumFractionDigits: 2 });
const MONTHS = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(" ");

const withUnit = (text: string, unit: string) => `${text}\u00a0${unit}`;

export const count: Format = (value) => whole.format(value);
export const plural = (value: number, noun: string) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

export function number(value: number): string {
  if (!Number.isFinite(value)) return "–";
  const size = Math.abs(value);
  if (size >= 1e15 || (size > 0 && size < 1e-4)) return value.toExponential(1);
  return size >= 1000 ? count(value) : threeDigits.format(value);
}

/** A number that fits beside an axis. */
export function compact(value: number): string {
  const power = Math.floor(Math.log10(Math.abs(value)) / 3);
  return power >= 1 && power <= 4 ? number(value / 1000 ** power) + "kMGT"[power - 1] : number(value);
}

export const perSecond: Format = (value) => `${compact(value)}/s`;

export function percent(share: number): string {
  if (!Number.isFinite(share)) return "–";
  return withUnit((share > 0.99 ? threeDigits : twoDigits).format(share * 100), "%");
}

export function millis(ms: number): string {
  if (!Number.isFinite(ms)) return "–";
  return ms < SECOND ? withUnit(number(ms), "ms") : withUnit(number(ms / SECOND), "s");
}

/** "$1,234", "$12.30" or "$0.0012". A small cost is never rounded to zero. */
export function dollars(value: number): string {
  if (!Number.isFinite(value)) return "–";
  const size = Math.abs(value);
  const sign = value < 0 ? "−" : "";
  if (size >= 1000) return `${sign}$${count(size)}`;
  return `${sign}$${(size >= 0.0995 ? twoDecimals : twoDigits).format(size)}`;
}

export function bytes(value: number): string {
  const power = Math.min(4, Math.max(0, Math.floor(Math.log2(value) / 10)));
  return withUnit(number(value / 1024 ** power), ["B", "KiB", "MiB", "GiB", "TiB"][power]);
}

/** A rough length of time, such as "7 min". */
export function duration(ms: number): string {
  const units = [
    [DAY, "days"],
    [HOUR, "h"],
    [MINUTE, "min"],
  ] as const;
  const [size, unit] = units.find(([size]) => ms >= 2 * size) ?? [SECOND, "s"];
  return withUnit(count(Math.max(0, ms) / size), unit);
}

export const ago: Format = (ms) => `${duration(now.value - ms)} ago`;

/** "2026-12-26 14:32:05", in the chosen time zone. */
export function dateTime(ms: number): string {
  const shift = isUtc.value ? 0 : new Date(ms).getTimezoneOffset() * MINUTE;
  return new Date(ms - shift).toISOString().slice(0, 19).replace("T", " ");
}

/** "Dec 26" */
export function day(ms: number): string {
  const [, month, date] = dateTime(ms).split(/[- ]/).map(Number);
  return `${MONTHS[month - 1]} ${date}`;
}

/** "14:32" or "14:32:05" */
export const timeOfDay = (ms: number, withSeconds = false) => dateTime(ms).slice(11, withSeconds ? 19 : 16);

/** The time of day, after the day unless that is today. */
export function clock(ms: number, withSeconds = false): string {
  const isToday = dateTime(ms).slice(0, 10) === dateTime(now.value).slice(0, 10);
  return (isToday ? "" : `${day(ms)}, `) + timeOfDay(ms, withSeconds);
}

export function seriesName({ __name__: name = "", ...labels }: Labels): string {
  const pairs = Object.entries(labels).map(([label, value]) => `${label}=${JSON.stringify(value)}`);
  return pairs.length || !name ? `${name}{${pairs.join(", ")}}` : name;
}
