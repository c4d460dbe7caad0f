// Queries stand in the URL under Prometheus's names, so that links made for Prometheus work.
import { computed } from "@preact/signals";
import type { Parameters } from "../core/api";
import { HOUR, parseDuration, toDuration, toIso } from "../core/time";
import { parameters, update } from "../core/url";

const ownParameters = () => Object.keys(parameters.value).filter((name) => /^g\d+\./.test(name));
const without = (names: string[]): Parameters => Object.fromEntries(names.map((name) => [name, undefined]));
const expressionNames = () => ownParameters().filter((name) => name.endsWith(".expr"));

export const queries = computed(() => expressionNames().flatMap((name) => parameters.value[name] || []));
/** Prometheus 2 numbers its tabs, and Prometheus 3 names them. */
export const showsTable = computed(() => ["1", "table"].includes(parameters.value["g0.tab"] ?? ""));

export function setQueries(texts: string[]) {
  const given = Object.fromEntries(texts.map((text, i) => [`g${i}.expr`, text]));
  update({ ...without(expressionNames()), ...given }, { replace: `${texts}` === `${queries.value}` });
}

/** Turns the times of Prometheus's first panel into the web UI's range, and drops what else the web UI does not use. */
export function adoptPrometheusLink() {
  const foreign = ownParameters().filter((name) => !/\.expr$|^g0\.tab$/.test(name));
  if (!foreign.length) return;
  const { "g0.range_input": rangeText, "g0.end_input": endText, "g0.moment_input": momentText } = parameters.value;
  const length = parseDuration(rangeText ?? "") ?? HOUR;
  const end = parseUtc((showsTable.value && momentText) || endText || "");
  const times = end ? { from: toIso(end - length), to: toIso(end) } : { from: `now-${toDuration(length)}` };
  update({ ...without(foreign), ...((end || rangeText) && times) }, { replace: true });
}

const parseUtc = (text: string) => Date.parse(text.replace(" ", "T").replace(/T[\d:.]+$/, "$&Z"));
