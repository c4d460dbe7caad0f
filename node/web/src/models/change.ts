// Compares the cost of the selected range with that of the period of equal length before it.
import { period } from "../core/time";
import { RESPONSE_MODEL, TOKEN_TYPE } from "../service/scope";
import { type Period, callsMetric, costMetric, countedSince, increases } from "./metrics";
import { loadUnpriced } from "./prices";

/** A label value is listed if it has at least this share of the change. */
const MIN_SHARE = 0.2;
const MAX_VALUES_PER_LABEL = 2;
const MAX_PARTS = 8;
/** A smaller difference is a rounding error. */
export const MIN_DIFFERENCE_DOLLARS = 1e-9;

/** The cost in dollars and the number of calls, in both periods. */
export interface Change {
  before: number;
  after: number;
  callsBefore: number;
  callsAfter: number;
}

/** The change of the calls with one label value. */
export interface Part extends Change {
  label: string;
  value: string;
  share: number;
}

export async function loadChange(matchers: string[], groupings: string[], signal: AbortSignal) {
  const selected = { start: period.value.start * 1000, end: period.value.end * 1000 };
  const earlier = { start: 2 * selected.start - selected.end, end: selected.start };
  const both = { start: earlier.start, end: selected.end };
  const compare = (by?: string) => compareBy(matchers, by, earlier, selected, signal);
  const [[total], since, unpriced] = await Promise.all([
    compare(),
    countedSince(matchers, both, signal),
    loadUnpriced(matchers, both, signal),
  ]);

  async function partsOf(label: string): Promise<Part[]> {
    const changes = await compare(label);
    if (changes.length < 2) return [];
    return changes
      .map((change) => ({ ...change, label, share: (change.after - change.before) / (total.after - total.before) }))
      .filter(({ share }) => share >= MIN_SHARE)
      .sort(byShare)
      .slice(0, MAX_VALUES_PER_LABEL);
  }
  // A comparison says nothing if the earlier period lies mostly before the first tokens.
  const isComparable = total?.before > 0 && since < (earlier.start + earlier.end) / 2;
  const hasChanged = isComparable && Math.abs(total.after - total.before) >= MIN_DIFFERENCE_DOLLARS;
  const labels = hasChanged ? [...groupings.filter((label) => label !== RESPONSE_MODEL), TOKEN_TYPE] : [];
  const parts = (await Promise.all(labels.map(partsOf))).flat().sort(byShare).slice(0, MAX_PARTS);
  return { total: total as Change | undefined, isComparable, parts, earlier, since, unpriced };
}

const byShare = (a: Part, b: Part) => b.share - a.share;

/** The change for each value of a label that has a cost in either period. */
async function compareBy(matchers: string[], by = "", earlier: Period, selected: Period, signal: AbortSignal) {
  const load = async (metric: string, label: string, period: Period) => {
    const series = await increases(metric, matchers, label ? [label] : [], period, signal);
    return new Map(series.map(({ labels, value }) => [labels[label] ?? "", value]));
  };
  // Each call has tokens of several types, so a type is compared with all calls.
  const callsBy = by === TOKEN_TYPE ? "" : by;
  const [costsBefore, costsAfter, callsBefore, callsAfter] = await Promise.all([
    load(costMetric(), by, earlier),
    load(costMetric(), by, selected),
    load(callsMetric(), callsBy, earlier),
    load(callsMetric(), callsBy, selected),
  ]);
  return [...new Set([...costsBefore.keys(), ...costsAfter.keys()])].map((value) => ({
    value,
    before: costsBefore.get(value) ?? 0,
    after: costsAfter.get(value) ?? 0,
    callsBefore: callsBefore.get(callsBy ? value : "") ?? 0,
    callsAfter: callsAfter.get(callsBy ? value : "") ?? 0,
  }));
}
