import { type Alert, isCritical } from "../alerts/alerts";
import { isBehind } from "../core/completeness";
import { describeCoverage } from "../core/coverage";
import { clock, plural } from "../core/format";
import type { Examination, Overview } from "../core/responses";
import { isLive } from "../core/time";
import { describeMissingData, describeUnexamined } from "../incidents/examination";
import { areOver, isOngoing, toneOf } from "./changes";

interface Props {
  overview: Overview & { warnings?: string[] };
  examination: Examination;
  /** The alerts and the other problems that belong to the range. */
  firing: Alert[];
  otherProblems: string[];
}

/** The headline of the overview. It says "Healthy" only if all data of the range has arrived and been examined. */
export function Verdict({ overview, examination, firing, otherProblems }: Props) {
  const { services, incidents, completeTo, end, warnings = [] } = overview;
  const ongoing = isLive.value ? incidents.filter(isOngoing).length : 0;
  const others = incidents.length - ongoing;
  const problems = [
    ongoing && plural(ongoing, "ongoing incident"),
    others && plural(others, isLive.value ? "ended incident" : "incident"),
    firing.length && `${plural(firing.length, "alert")} firing`,
    ...otherProblems,
  ].filter(Boolean);

  const hasLoss = warnings.some((text) => text.includes("recorded this as loss"));
  let doubt: string | undefined;
  if (describeUnexamined(examination).length) doubt = "Not fully examined for incidents";
  else if (hasLoss || describeMissingData(examination).length || (completeTo < end && isBehind(completeTo)))
    doubt = "No incident found, but data is missing";

  let tone = problems.length || doubt ? "warn" : "good";
  if (firing.some(isCritical) || toneOf(incidents) === "bad") tone = "bad";
  const isOver = incidents.length > 0 && problems.length === 1 && areOver(incidents);
  const { examinedTo } = examination;
  return (
    <p class="verdict">
      <strong role="status">
        <i class={`dot ${tone} ${isOver ? "over" : ""}`} />
        {problems.join(", ") || doubt || "Healthy"}
      </strong>
      <span class="muted">
        {plural(services.length, "service")} {describeCoverage()}
        {isLive.value && examinedTo !== null && `, examined for incidents up to ${clock(examinedTo)}`}
      </span>
    </p>
  );
}
