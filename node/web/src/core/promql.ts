// Clients choose the names of their spans, so every name enters a query through these functions.
import type { Labels } from "./api";
import { MINUTE, range, toDuration } from "./time";
import { selectedLabels } from "./url";

/** The server limits the size of a regular expression, so longer values are compared by their beginning. */
const MAX_PATTERN_CHARACTERS = 100;

/** Selects the spans that are requests: server and consumer spans, and spans without a parent. */
export const IS_REQUEST = 'span_nested=""';

/** PromQL has the same escape sequences as JSON. */
export const quote = (text: string) => JSON.stringify(text);
export const labelName = (name: string) => (/^[a-z_]\w*$/i.test(name) ? name : quote(name));
export const escapeRegex = (text: string) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

export const equal = (labels: Labels) =>
  Object.entries(labels).map(([name, value]) => `${labelName(name)}=${quote(value)}`);
export const contains = (label: string, text: string) =>
  `${labelName(label)}=~${quote(`(?i).*${escapeRegex(text)}.*`)}`;

export function anyOf(label: string, values: string[]): string {
  const patterns = values.map((value) => {
    const start = [...value].slice(0, MAX_PATTERN_CHARACTERS).join("");
    return escapeRegex(start) + (start === value ? "" : ".*");
  });
  return `${labelName(label)}=~${quote([...new Set(patterns)].sort().join("|"))}`;
}

export const selector = (metric: string, matchers: string[]) =>
  metric + (matchers.length ? `{${matchers.join(", ")}}` : "");
export const selectedMatchers = () => equal(selectedLabels.value);

/** The range for `rate()` in a graph: its step, or several steps if they are short. */
export function rateRange(): string {
  const { step } = range.value;
  return toDuration(Math.max(step, Math.min(3 * step, MINUTE)));
}

/** The parameter `match` for the chosen environment, namespace and region. */
export const selectedMatch = () => selector("", selectedMatchers()) || undefined;
