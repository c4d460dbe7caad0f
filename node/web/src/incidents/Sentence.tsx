import { clock } from "../core/format";
import type { Incident } from "../core/responses";
import { DAY } from "../core/time";

const CODE = /`([^`]*)`/;
/** The first sentence ends at the first full stop that is followed by a space and is not in code or in quotes. */
const FIRST_SENTENCE = /^(?:`[^`]*`|"[^"]*"|[^`"])*?\.(?= )/;
const SPACE_BEFORE_UNIT = /(\d) (?=%|m?s\b)/g;
const UTC_TIME = /(?:(\d{4}-\d\d-\d\d) )?(\d\d:\d\d) UTC/g;

type Described = Pick<Incident, "text" | "since" | "until">;

/** The server's description of an incident, with its times in the time zone of the graphs. */
export function Sentence({ incident }: { incident: Described }) {
  const rest = incident.text.slice(firstSentence(incident.text).length).trim();
  return (
    <p class="sentence">
      <strong>{headlineOf(incident)}</strong> {renderText(rest, incident)}
    </p>
  );
}

export const headlineOf = (incident: Described) => renderText(firstSentence(incident.text), incident);

/** Any text of the server about an incident. */
export function renderText(text: string, incident: Described) {
  return text
    .split(CODE)
    .map((part, i) => (i % 2 ? <code>{part}</code> : localize(part, incident).replace(SPACE_BEFORE_UNIT, "$1\u00a0")));
}

const firstSentence = (text: string) => FIRST_SENTENCE.exec(text)?.[0] ?? text;

function localize(text: string, { since, until }: Described): string {
  return text.replace(UTC_TIME, (original, date: string | undefined, time: string) => {
    const parsed = Date.parse(`${date ?? "1970-01-01"}T${time}Z`);
    if (Number.isNaN(parsed)) return original;
    if (date) return clock(parsed);
    // A time without a date is on the day that brings it closest to the incident's beginning or end.
    const [closest] = [since, until ?? since]
      .map((anchor) => ({ anchor, ms: parsed + Math.round((anchor - parsed) / DAY) * DAY }))
      .sort((a, b) => Math.abs(a.ms - a.anchor) - Math.abs(b.ms - b.anchor));
    return clock(closest.ms);
  });
}
