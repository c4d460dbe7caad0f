import { useState } from "preact/hooks";
import { AlertList } from "../alerts/AlertList";
import { type Alert, incidentOf } from "../alerts/alerts";
import { plural } from "../core/format";
import type { Incident } from "../core/responses";
import { incidentHref, incidentsHref } from "../core/url";
import { areOver, describeTime } from "../start/changes";
import { Card } from "../ui/Card";
import { Sentence } from "./Sentence";
import { affectedBy, describeImpact, pathHref } from "./incidents";
import { Affected, Root, StateBadge } from "./parts";

const INCIDENTS_AT_ONCE = 5;
const MAX_AFFECTED = 4;
const MAX_ALERTS = 5;

interface Props {
  incidents: Incident[];
  /** Each is listed under its incident. */
  alerts?: Alert[];
  isStale: boolean;
}

export function IncidentList({ incidents, alerts = [], isStale }: Props) {
  const [shown, setShown] = useState(INCIDENTS_AT_ONCE);
  if (!incidents.length) return null;
  return (
    <Card title="Incidents" tools={<a href={incidentsHref()}>Past incidents</a>} isStale={isStale}>
      <ul class="rows">
        {incidents.slice(0, shown).map((incident) => (
          <IncidentRow
            key={incident.id}
            incident={incident}
            alerts={alerts.filter((alert) => incidentOf(alert) === incident.id)}
            isAlone={incidents.length === 1}
          />
        ))}
      </ul>
      {incidents.length > shown && (
        <button onClick={() => setShown(shown + INCIDENTS_AT_ONCE)}>Show more ({incidents.length - shown})</button>
      )}
    </Card>
  );
}

function IncidentRow({ incident, alerts, isAlone }: { incident: Incident; alerts: Alert[]; isAlone: boolean }) {
  const { id, impact, revisions } = incident;
  return (
    <li class={`incident ${areOver([incident]) ? "over" : ""}`}>
      <StateBadge incident={incident} />
      <div>
        <Sentence incident={incident} />
        <div class="incident-links">
          <span>
            <a href={incidentHref(id)}>Incident {id}</a>
            {revisions.length > 0 && <span class="muted"> (revised)</span>}
          </span>
          <span>
            <span class="muted">Root</span> <Root incident={incident} />
          </span>
          {affectedBy(incident).length > 0 && (
            <span>
              <span class="muted">Affected</span> <Affected incident={incident} limit={MAX_AFFECTED} />
            </span>
          )}
          <span>
            <span class="muted">Total impact</span> {describeImpact(impact)}
          </span>
          <a href={pathHref(incident)}>Show on the map</a>
        </div>
        {alerts.length > 0 && (
          <details class="incident-alerts" open={isAlone}>
            <summary>{plural(alerts.length, "alert")} firing</summary>
            <AlertList alerts={alerts.slice(0, MAX_ALERTS)} />
            {alerts.length > MAX_ALERTS && <a href={incidentHref(id)}>All {alerts.length} alerts</a>}
          </details>
        )}
      </div>
      <span class="note">{describeTime(incident)}</span>
    </li>
  );
}
