// The report of a query, in sentences.
import { bytes, count, millis, plural } from "../core/format";
import type { Phase, QueryReport, ReadCounts, ReadReport } from "../core/responses";

const PHASES: Record<Phase, string> = {
  wait_for_slot: "waiting for other queries",
  wait_for_memory: "waiting for memory",
  parse: "parsing",
  select: "reading data",
  open: "opening the shards",
  find: "searching the index",
  read: "decoding and adding",
  read_from_core: "waiting for other cores",
  merge: "merging",
  evaluate: "evaluating",
  sort: "building the result",
  delete: "deleting",
  encode: "encoding the response",
  send: "sending the response",
};

/** A phase or an empty read with less than this share of the time is not mentioned. */
const MIN_SHARE = 0.05;

const list = (items: string[]) => new Intl.ListFormat("en-GB").format(items);
export const seconds = (value: number) => millis(Number((value * 1000).toFixed(1)));

/** The scans of a plan, and the other reads unless they found nothing at once. */
export const notableReads = ({ reads, seconds: total }: QueryReport) =>
  reads.filter((read) => read.scan || read.source || read.counts.samples > 0 || read.seconds >= MIN_SHARE * total);

/** "It took 1.2 s, with 900 ms for reading data and 300 ms for evaluating." */
export function timeSentence({ seconds: total, phases }: QueryReport | ReadReport): string {
  const large = (Object.entries(phases) as [Phase, number][]).filter(([, time]) => time >= MIN_SHARE * total);
  const parts = large.sort(([, a], [, b]) => b - a).map(([phase, time]) => `${seconds(time)} for ${PHASES[phase]}`);
  return `It took ${seconds(total)}${parts.length ? `, with ${list(parts)}` : ""}.`;
}

/** "12 rows (3 KiB) of the tables and 5 KiB of recent data" */
export function amount({ rows, bytes: rowBytes, headBytes }: ReadCounts): string {
  const parts = [
    rows && `${plural(rows, "row")} (${bytes(rowBytes)}) of the tables`,
    headBytes && `${bytes(headBytes)} of recent data in memory`,
  ];
  return list(parts.filter((part) => part !== 0)) || "no data";
}

/** What one selector was read from, at which resolution, and by which cores. */
export function readSentences({ source, counts, otherCores }: ReadReport): string[] {
  const values = [
    [counts.windows, "window"],
    [counts.minuteCounts, "one-minute count"],
    [counts.fiveMinuteSums, "five-minute sum"],
    [counts.hourSums, "hourly sum"],
    [counts.minuteRollups, "minute rollup"],
    [counts.hourRollups, "hourly rollup"],
    [counts.samples, "stored sample"],
  ] as const;
  const decoded = values.filter(([number]) => number > 0).map(([number, noun]) => plural(number, noun));
  return [
    source &&
      `It was answered from ${source}${counts.labelSets ? `, of which ${count(counts.labelSets)} matched` : ""}.`,
    `It read ${amount(counts)}${decoded.length ? `, and decoded ${list(decoded)}` : ""}.`,
    !source && !decoded.length && "Either nothing matched, or another scan has read the same data.",
    ...otherCores.map((of) => `Core ${of.core} read ${plural(of.rows, "row")} of them in ${seconds(of.seconds)}.`),
  ].filter((sentence): sentence is string => Boolean(sentence));
}

/** Why label sets were read in place of the aggregates by service, and what would avoid that. */
export function advice({ reason, label }: ReadReport): string | undefined {
  if (!label) return reason && `Label sets were read because ${reason}.`;
  return (
    `The label ${label} kept this selector from the aggregates by service, so every matching label set was read. ` +
    `It is faster if you neither group nor filter by ${label}, or if you select fewer services.`
  );
}
