import { describeCoverage } from "../core/coverage";
import { clock, count } from "../core/format";
import type { Incident } from "../core/responses";
import { NAMESPACE_LABELS, incidentHref, selectedLabels } from "../core/url";
import { describeTime } from "../start/changes";
import { Card, Problem, Warnings } from "../ui/Card";
import { Pager, Search, rowsOfPage, searchText } from "../ui/list";
import { headlineOf } from "./Sentence";
import { describeMissingData, describeUnexamined } from "./examination";
import { describeImpact, durationOf, nodesOf, useIncidents } from "./incidents";
import { StateBadge } from "./parts";

/** The recorded incidents: the ongoing ones, and then the latest. */
export function IncidentsView() {
  const { data, error, isStale } = useIncidents();
  if (!data) return error ? <Problem error={error} /> : <p class="muted">Loading the incidents…</p>;

  const { examination } = data;
  const wanted = searchText().toLowerCase();
  const incidents = data.incidents.filter((incident) =>
    [incident.id, incident.text, ...nodesOf(incident)].some((text) => text.toLowerCase().includes(wanted)),
  );
  const hasNamespace = NAMESPACE_LABELS.some((label) => label in selectedLabels.value);
  return (
    <>
      <Problem error={error} />
      <Warnings texts={[...describeUnexamined(examination), ...describeMissingData(examination)]} />
      {hasNamespace && <p class="message">This list has the incidents of all namespaces.</p>}
      <Card title="Incidents" note={describeCoverage()} tools={<Search label="Search incidents" />} isStale={isStale}>
        <ul class="rows">
          {rowsOfPage(incidents).map((incident) => (
            <li key={incident.id}>
              <Row incident={incident} />
            </li>
          ))}
        </ul>
        {data.incidents.length ? <Pager total={incidents.length} /> : <p>No incident is recorded in this range.</p>}
        {examination.examinedTo !== null && (
          <p class="note">
            The data has been examined up to {clock(examination.examinedTo)}
            {examination.checkedAt !== null &&
              `, and was last checked for late spans at ${clock(examination.checkedAt)}`}
            .
          </p>
        )}
      </Card>
    </>
  );
}

function Row({ incident }: { incident: Incident }) {
  const { id, state, root, services, impact, revisions } = incident;
  const details = [
    `Incident ${id}${revisions.length && state !== "withdrawn" ? " (revised)" : ""}`,
    `root ${root}`,
    services.length > 3 ? `affects ${count(services.length)} services` : `affects ${services.join(", ")}`,
    describeImpact(impact),
  ];
  return (
    <a class={`row-link incident recorded ${state}`} href={incidentHref(id)}>
      <StateBadge incident={incident} />
      <div>
        <div class="sentence">{headlineOf(incident)}</div>
        <div class="note">{details.join(" · ")}</div>
      </div>
      <span class="note">
        {describeTime(incident)} ({durationOf(incident)})
      </span>
    </a>
  );
}
