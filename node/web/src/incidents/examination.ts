// Says why the selected range may have incidents that are not recorded.
import { clock, plural } from "../core/format";
import type { Examination } from "../core/responses";
import { now } from "../core/status";
import { MINUTE, period } from "../core/time";
import { region } from "../core/url";

/** The examination follows the present at this distance, at most. */
const USUAL_DELAY_MS = 3 * MINUTE;
const MAX_PERIODS = 3;

/** A sentence for each reason why a part of the range has not been examined. */
export function describeUnexamined({ examinedFrom, examinedTo, checkedAt, pending, problem }: Examination): string[] {
  const [start, end] = [period.value.start * 1000, period.value.end * 1000];
  const waiting = pending.filter(([since, until]) => since < end && until > start);
  const sentences = [];
  if (problem !== null) sentences.push(`Incidents may go unnoticed: ${problem.replace(/\.$/, "")}.`);
  if (examinedTo === null || checkedAt === null) sentences.push("The data has not been examined for incidents yet.");
  else if (examinedTo <= start || examinedTo < Math.min(end, now.value - USUAL_DELAY_MS))
    sentences.push(`The data has been examined for incidents only up to ${clock(examinedTo)}.`);
  if (waiting.length) sentences.push(`The data ${listPeriods(waiting)} is still being examined for incidents.`);
  if (start < examinedFrom) sentences.push(`Incidents before ${clock(examinedFrom)} are not recorded.`);
  return sentences;
}

/** A sentence for each selected region whose edges were lagging or silent. */
export function describeMissingData({ missingData }: Examination): string[] {
  const gaps = missingData.filter((gap) => !gap.region || gap.region === (region.value ?? gap.region));
  return [...new Set(gaps.map((gap) => gap.region))].map((name) => {
    const periods = listPeriods(gaps.filter((gap) => gap.region === name).map(({ since, until }) => [since, until]));
    return `Data${name && ` from ${name}`} was missing ${periods}. Fewer requests in that time do not count as an incident.`;
  });
}

function listPeriods(periods: [since: number, until: number][]): string {
  const texts = periods.slice(-MAX_PERIODS).map(([since, until]) => `from ${clock(since)} to ${clock(until)}`);
  if (periods.length > MAX_PERIODS) texts.push(`in ${plural(periods.length - MAX_PERIODS, "earlier period")}`);
  return new Intl.ListFormat("en").format(texts);
}
