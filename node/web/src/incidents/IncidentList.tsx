import { useState } from "preact/hooks";
import { NodeLink } from "../calls/NodeLink";
import { kindOf } from "../calls/calls";
import type { CallSummary, Incident } from "../core/responses";
import { describeTime, isOngoing, toneOf } from "../start/changes";
import { Card } from "../ui/Card";
import { Sentence } from "./Sentence";
import { pathHref } from "./incidents";
import "./incidents.css";

const INCIDENTS_AT_ONCE = 5;
const MAX_AFFECTED = 6;

interface Props {
  incidents: Incident[];
  calls: CallSummary[];
  isStale: boolean;
}

export function IncidentList({ incidents, calls, isStale }: Props) {
  const [shown, setShown] = useState(INCIDENTS_AT_ONCE);
  if (!incidents.length) return null;
  return (
    <Card title="Incidents" isStale={isStale}>
      <ul class="rows">
        {incidents.slice(0, shown).map((incident) => (
          <IncidentRow incident={incident} calls={calls} />
        ))}
      </ul>
      {incidents.length > shown && (
        <button onClick={() => setShown(shown + INCIDENTS_AT_ONCE)}>Show more ({incidents.length - shown})</button>
      )}
    </Card>
  );
}

function IncidentRow({ incident, calls }: { incident: Incident; calls: CallSummary[] }) {
  const { root, service, services, kind } = incident;
  const affected = [...new Set([service, ...services])].filter((name) => name !== root);
  return (
    <li class={`incident ${isOngoing(incident) ? "" : "ended"}`}>
      <span class={`badge ${toneOf([incident])}`}>{isOngoing(incident) ? kind : "ended"}</span>
      <div>
        <Sentence incident={incident} />
        <div class="incident-links">
          <span>
            <span class="muted">Root</span> <NodeLink name={root} kind={kindOf(root, calls)} />
          </span>
          {affected.length > 0 && (
            <span>
              <span class="muted">Affected</span>
              {affected.slice(0, MAX_AFFECTED).map((name) => [" ", <NodeLink name={name} kind="service" />])}
              {affected.length > MAX_AFFECTED && ` and ${affected.length - MAX_AFFECTED} more`}
            </span>
          )}
          <a href={pathHref(incident)}>Show on the map</a>
        </div>
      </div>
      <span class="note">{describeTime(incident)}</span>
    </li>
  );
}
