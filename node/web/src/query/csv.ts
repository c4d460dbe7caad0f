import { toIso } from "../core/time";
import { timesOf } from "../graph/chart";
import type { Results } from "./results";

/** Saves all series, also those beyond the number that the web UI shows. */
export function downloadCsv(results: Results) {
  const text = cellsOf(results).map((row) => row.map(field).join(",") + "\r\n");
  const href = URL.createObjectURL(new Blob(text, { type: "text/csv" }));
  Object.assign(document.createElement("a"), { href, download: "query.csv" }).click();
  URL.revokeObjectURL(href);
}

function cellsOf({ chart, rows = [] }: Results): string[][] {
  if (!chart) {
    const samples = rows.flatMap(({ name, samples }) =>
      samples.map(([time, value]) => [toIso(time * 1000), name, value]),
    );
    return [["time", "series", "value"], ...samples];
  }
  const steps = timesOf(chart).map((time, i) => [toIso(time), ...chart.lines.map((line) => `${line.values[i] ?? ""}`)]);
  return [["time", ...chart.lines.map((line) => line.name)], ...steps];
}

function field(text: string): string {
  // A spreadsheet would run a name that begins like a formula.
  const safe = /^[=+\-@\t\r]/.test(text) && Number.isNaN(Number(text)) ? `'${text}` : text;
  return /[",\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}
