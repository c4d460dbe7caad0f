import { useState } from "preact/hooks";
import { AlertList } from "../alerts/AlertList";
import { type Alert, useAlerts } from "../alerts/alerts";
import { isExhausted, useBudgets } from "../alerts/budgets";
import { isBehind } from "../core/completeness";
import { clock, plural } from "../core/format";
import { regionMatchers } from "../core/promql";
import type { ErrorBudget, Overview, Service } from "../core/responses";
import { to } from "../core/time";
import { href, region, serviceHref } from "../core/url";
import { FirstMinutes } from "../first-minutes/FirstMinutes";
import { IncidentList } from "../incidents/IncidentList";
import { Models } from "../service/Models";
import { Card, Problem, Warnings } from "../ui/Card";
import { describeChange, isOngoing, toneOf } from "./changes";
import { useRejections } from "./rejections";
import { ServiceTable } from "./ServiceTable";
import { describeOffset, useOverview } from "./services";
import "./start.css";

const MAX_ALERTS = 5;
const FINDINGS_AT_ONCE = 10;

export function StartView() {
  const { data: overview, error, isStale } = useOverview();
  const alerts = useAlerts();
  const budgets = useBudgets();
  const rejections = useRejections();
  const { rejected = [], unreadableRules = [] } = rejections.data ?? {};
  const { firing = [], failed = [] } = alerts.data ?? {};
  const exhausted = budgets.data?.budgets.filter(isExhausted) ?? [];
  const isEmpty = overview?.services.length === 0;
  const problem = error ?? alerts.error ?? budgets.error ?? rejections.error;
  const isFirstUse = isEmpty && to.value === "now" && !region.value;

  return (
    <>
      <Problem error={problem} />
      {!overview && !error && <p class="muted">Loading the services…</p>}
      <Warnings texts={overview?.warnings} />
      {overview && alerts.data && rejections.data && !isEmpty && !problem && !isStale && (
        <Verdict
          overview={overview}
          firing={firing.length}
          failedRules={failed.length}
          exhausted={exhausted.length}
          unreadableRules={unreadableRules.length}
          hasRejected={rejected.length > 0}
        />
      )}
      <Warnings texts={[...rejected, ...unreadableRules]} />
      {overview && <IncidentList incidents={overview.incidents} calls={overview.calls} isStale={isStale} />}
      {(firing.length > 0 || exhausted.length > 0) && <Firing alerts={firing} exhausted={exhausted} />}
      {overview && <Findings overview={overview} isStale={isStale} />}
      {overview && !isEmpty && (
        <ServiceTable overview={overview} alerts={firing} budgets={budgets.data?.budgets ?? []} isStale={isStale} />
      )}
      {overview && !isEmpty && (
        <Models matchers={regionMatchers()} regions={region.value === undefined ? undefined : [region.value]} />
      )}
      {isFirstUse ? <FirstMinutes /> : isEmpty && <p class="message">There are no spans in this range.</p>}
    </>
  );
}

interface VerdictProps {
  overview: Overview;
  firing: number;
  failedRules: number;
  exhausted: number;
  unreadableRules: number;
  hasRejected: boolean;
}

function Verdict({ overview, firing, failedRules, exhausted, unreadableRules, hasRejected }: VerdictProps) {
  const { services, offset, completeTo } = overview;
  const incidents = overview.incidents.filter(isOngoing);
  const unusual = outsideIncidents(overview).filter(({ changes }) => changes.some(isOngoing)).length;
  const problems = [
    incidents.length && plural(incidents.length, "incident"),
    firing && `${plural(firing, "alert")} firing${to.value === "now" ? "" : " now"}`,
    unusual && plural(unusual, "unusual service"),
    exhausted && `${plural(exhausted, "error budget")} used up`,
    failedRules && plural(failedRules, "failing rule"),
    unreadableRules && plural(unreadableRules, "unreadable rule file"),
    hasRejected && "Data is being rejected",
  ].filter(Boolean);
  const isPartial = completeTo !== null && completeTo < overview.end && isBehind(completeTo);
  const calm = isPartial ? `Healthy until ${clock(completeTo)}` : "Healthy";
  return (
    <p class="verdict">
      <strong role="status">
        <i
          class={`dot ${firing || toneOf(incidents) === "bad" ? "bad" : problems.length || isPartial ? "warn" : "good"}`}
        />
        {problems.join(", ") || calm}
      </strong>
      <span class="muted">
        {plural(services.length, "service")}, compared with {describeOffset(offset)}
      </span>
    </p>
  );
}

function Firing({ alerts, exhausted }: { alerts: Alert[]; exhausted: ErrorBudget[] }) {
  const names = [...new Set(exhausted.map(({ service }) => service))];
  const all = <a href={href("alerts")}>{alerts.length > MAX_ALERTS ? `All ${alerts.length} alerts` : "Details"}</a>;
  return (
    <Card
      title="Alerts and budgets"
      note={to.value !== "now" && "Alerts show the present state, not that of the selected range."}
      tools={all}
    >
      <AlertList alerts={alerts.slice(0, MAX_ALERTS)} />
      {names.length > 0 && (
        <p class="note">
          Error budget used up:{" "}
          {names.slice(0, MAX_ALERTS).map((name, i) => [i > 0 && ", ", <a href={serviceHref(name)}>{name}</a>])}
          {names.length > MAX_ALERTS && ` and ${names.length - MAX_ALERTS} more`}
        </p>
      )}
    </Card>
  );
}

function Findings({ overview, isStale }: { overview: Overview; isStale: boolean }) {
  const [shown, setShown] = useState(FINDINGS_AT_ONCE);
  const services = outsideIncidents(overview);
  if (!services.length) return null;
  return (
    <Card title={`Different from ${describeOffset(overview.offset)}`} isStale={isStale}>
      <ul class="rows">
        {services.slice(0, shown).map((row) => (
          <li key={row.service} class="finding">
            <a class="row-link" href={serviceHref(row.service)}>
              <strong>
                <i class={`dot ${toneOf(row.changes)}`} />
                {row.service || "(no name)"}
                <span class="unseen">: </span>
              </strong>
              <div>
                {row.changes.map((change) => (
                  <div class={isOngoing(change) ? "" : "muted"}>{describeChange(change)}</div>
                ))}
              </div>
            </a>
          </li>
        ))}
      </ul>
      {services.length > shown && <button onClick={() => setShown(shown + FINDINGS_AT_ONCE)}>Show more</button>}
    </Card>
  );
}

/** The services with a change that no incident covers. */
function outsideIncidents({ services, incidents }: Overview): Service[] {
  const covered = new Set(incidents.flatMap((incident) => incident.services));
  return services.filter(({ service, changes }) => changes.length && !covered.has(service));
}
