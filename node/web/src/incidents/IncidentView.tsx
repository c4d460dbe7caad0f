import { useEffect, useState } from "preact/hooks";
import { AlertList } from "../alerts/AlertList";
import { incidentOf, useAlerts } from "../alerts/alerts";
import { NodeLink } from "../calls/NodeLink";
import { api } from "../core/api";
import { clock, plural } from "../core/format";
import { useLoad } from "../core/load";
import type { Change, Incident, IncidentList } from "../core/responses";
import { now } from "../core/status";
import { MINUTE, toIso } from "../core/time";
import { parameters, serviceHref, update } from "../core/url";
import { LogsLink } from "../service/LogsLink";
import { describeTime, summarizeChange, toneOf } from "../start/changes";
import { Card, Problem, Warnings } from "../ui/Card";
import { Table } from "../ui/Table";
import { Pager, rowsOfPage } from "../ui/list";
import { IncidentGraphs } from "./IncidentGraphs";
import { Path } from "./Path";
import { Sentence, renderText } from "./Sentence";
import { describeMissingData, describeUnexamined } from "./examination";
import { affectedBy, describeImpact, durationOf, pathHref } from "./incidents";
import { Affected, Root, StateBadge } from "./parts";

/** The graphs show at least this time before and after the incident. */
const MIN_MARGIN_MS = 20 * MINUTE;
const AFFECTED_AT_ONCE = 12;
const ALERTS_AT_ONCE = 10;

export function IncidentView() {
  const { id = "", from } = parameters.value;
  const { data, error } = useLoad(
    id,
    async (signal) => (await api<IncidentList>("incidents", { id }, { signal })).data,
  );
  const incident = data?.incidents[0];
  useEffect(() => {
    if (incident && from === undefined) update(rangeAround(incident), { replace: true });
  }, [incident, from]);

  const isReady = data && incident && from !== undefined;
  return (
    <>
      <div class="incident-head">
        <h1>Incident {id}</h1>
        {isReady && <StateBadge incident={incident} />}
        {isReady && <Links incident={incident} />}
      </div>
      <Problem error={error} />
      {!isReady && !error && <p class="muted">Loading the incident…</p>}
      {isReady && (
        <>
          {incident.state === "withdrawn" && (
            <p class="message">
              <strong>This incident was withdrawn.</strong>{" "}
              {renderText(incident.revisions.at(-1)?.text ?? "", incident)}
            </p>
          )}
          <Warnings texts={[...describeUnexamined(data.examination), ...describeMissingData(data.examination)]} />
          <Summary incident={incident} severity={data.severity} />
          <IncidentGraphs incident={incident}>
            <Path incident={incident} />
          </IncidentGraphs>
          <Changes changes={data.changes} />
          <Alerts id={id} />
          <Revisions incident={incident} />
        </>
      )}
    </>
  );
}

function rangeAround({ since, until }: Incident) {
  const end = until ?? now.value;
  const margin = Math.max(MIN_MARGIN_MS, (end - since) / 2);
  return { from: toIso(since - margin), to: end + margin < now.value ? toIso(end + margin) : undefined };
}

function Links({ incident }: { incident: Incident }) {
  const { service } = incident;
  return (
    <div class="tools">
      <a class="button" href={serviceHref(service)}>
        Open {service}
      </a>
      <a class="button" href={pathHref(incident)}>
        Show on the map
      </a>
      <LogsLink service={service} caption={`Logs of ${service}`} />
    </div>
  );
}

function Summary({ incident, severity }: { incident: Incident; severity: string | null }) {
  const { since, until, foundAt, environment, regions, impact, revisions } = incident;
  const [limit, setLimit] = useState(AFFECTED_AT_ONCE);
  const affected = affectedBy(incident).length;
  const facts = {
    Start: clock(since),
    End: until === null ? "not yet" : clock(until),
    Duration: durationOf(incident),
    "Evident in the data": clock(foundAt),
    Notification: severity ? `sent as ${severity}` : "none",
    Revised: revisions.length > 0 && clock(revisions.at(-1)!.at),
    Environment: environment,
    Regions: regions.filter(Boolean).join(", "),
    Root: <Root incident={incident} />,
    "Total impact": describeImpact(impact),
    "Affected services": affected > 0 && (
      <>
        <Affected incident={incident} limit={limit} />{" "}
        {affected > limit && <button onClick={() => setLimit(Infinity)}>Show all</button>}
      </>
    ),
  };
  return (
    <section class="card" aria-label="Summary">
      <Sentence incident={incident} />
      <dl class="incident-facts">
        {Object.entries(facts)
          .filter(([, value]) => value)
          .map(([title, value]) => (
            <div>
              <dt class="note">{title}</dt>
              <dd>{value}</dd>
            </div>
          ))}
      </dl>
    </section>
  );
}

function Changes({ changes }: { changes: Change[] }) {
  if (!changes.length) return null;
  const place = ({ environment, region }: Change) => [environment, region].filter(Boolean).join(", ") || "everywhere";
  return (
    <Card title="Changes" note="the largest first; each figure covers the place and the time in its row">
      <Table
        label="Changes of the incident"
        rows={rowsOfPage(changes)}
        columns={[
          ["Service", ({ service }) => <NodeLink name={service} kind="service" />, "nowrap"],
          ["Before → during", (change) => <span class={toneOf([change])}>{summarizeChange(change)}</span>, "nowrap"],
          ["Of its", ({ callee }) => (callee === null ? "requests" : `calls to ${callee}`), "nowrap"],
          ["Place", place, "nowrap"],
          ["Time", describeTime, "nowrap"],
          ["Impact", ({ impact }) => describeImpact(impact), "number"],
        ]}
      />
      <Pager total={changes.length} />
    </Card>
  );
}

function Alerts({ id }: { id: string }) {
  const { data, error } = useAlerts();
  const [shown, setShown] = useState(ALERTS_AT_ONCE);
  const alerts = data?.firing.filter((alert) => incidentOf(alert) === id) ?? [];
  if (!alerts.length) return <Problem error={error} />;
  return (
    <Card title="Alerts" note={`${plural(alerts.length, "alert")} firing now, over all environments and regions`}>
      <AlertList alerts={alerts.slice(0, shown)} />
      {alerts.length > shown && <button onClick={() => setShown(Infinity)}>Show all</button>}
    </Card>
  );
}

function Revisions({ incident }: { incident: Incident }) {
  if (!incident.revisions.length) return null;
  return (
    <Card title="Revisions" note="what was corrected after the incident had been found">
      <Table
        label="Revisions of the incident"
        rows={incident.revisions}
        columns={[
          ["Time", ({ at }) => clock(at), "nowrap"],
          ["Correction", ({ text }) => renderText(text, incident)],
        ]}
      />
    </Card>
  );
}
