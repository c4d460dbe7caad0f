import { AlertList } from "../alerts/AlertList";
import { type Alert, incidentOf, serviceOf, useAlerts } from "../alerts/alerts";
import { isExhausted, useBudgets } from "../alerts/budgets";
import { plural } from "../core/format";
import { selectedMatchers } from "../core/promql";
import type { ErrorBudget } from "../core/responses";
import { isLive, to } from "../core/time";
import { href, region, serviceHref } from "../core/url";
import { FirstMinutes } from "../first-minutes/FirstMinutes";
import { IncidentList } from "../incidents/IncidentList";
import { describeMissingData, describeUnexamined } from "../incidents/examination";
import { useIncidents } from "../incidents/incidents";
import { ModelsCard } from "../models/ModelsCard";
import { Card, Problem, Warnings } from "../ui/Card";
import { useRejections } from "./rejections";
import { ServiceTable } from "./ServiceTable";
import { useOverview } from "./services";
import { Verdict } from "./Verdict";
import "./start.css";

const MAX_ALERTS = 5;

export function StartView() {
  const { data: overview, error, isStale } = useOverview({ calls: "false" });
  const records = useIncidents();
  const alerts = useAlerts();
  const budgets = useBudgets();
  const rejections = useRejections();
  const problem = error ?? records.error ?? alerts.error ?? budgets.error ?? rejections.error;
  const examination = records.isStale ? undefined : records.data?.examination;

  // Alerts and rejections describe the present, so a past range has none.
  const { rejected = [], unreadableRules = [], advice = [] } = (isLive.value && rejections.data) || {};
  const { firing: allFiring = [], failed = [] } = (isLive.value && alerts.data) || {};
  const otherProblems = [
    failed.length > 0 && plural(failed.length, "failing rule"),
    unreadableRules.length > 0 && plural(unreadableRules.length, "unreadable rule file"),
    rejected.length > 0 && "Data is being rejected",
  ].filter((text) => text !== false);

  const hasSelection = selectedMatchers().length > 0;
  const names = new Set(overview?.services.map(({ service }) => service));
  const isSelected = (service?: string) => !hasSelection || service === undefined || names.has(service);
  const firing = allFiring.filter((alert) => isSelected(serviceOf(alert)));
  const otherAlerts = firing.filter((alert) => !overview?.incidents.some(({ id }) => id === incidentOf(alert)));
  const exhausted = budgets.data?.budgets.filter((budget) => isExhausted(budget) && isSelected(budget.service)) ?? [];

  const isEmpty = overview?.services.length === 0;
  const isFirstUse = isEmpty && to.value === "now" && !hasSelection;
  return (
    <>
      <Problem error={problem} />
      {!overview && !error && <p class="muted">Loading the services…</p>}
      <Warnings texts={overview?.warnings} />
      {overview && examination && alerts.data && rejections.data && !isEmpty && !problem && !isStale && (
        <Verdict overview={overview} examination={examination} firing={firing} otherProblems={otherProblems} />
      )}
      {overview && examination && !isFirstUse && (
        <Warnings texts={[...describeUnexamined(examination), ...describeMissingData(examination)]} />
      )}
      <Warnings texts={[...rejected, ...unreadableRules]} />
      {overview && <IncidentList incidents={overview.incidents} alerts={firing} isStale={isStale} />}
      {overview && (otherAlerts.length > 0 || exhausted.length > 0) && (
        <Firing alerts={otherAlerts} exhausted={exhausted} />
      )}
      {overview && !isEmpty && (
        <ServiceTable overview={overview} alerts={firing} budgets={budgets.data?.budgets ?? []} isStale={isStale} />
      )}
      {overview && !isEmpty && (
        <ModelsCard matchers={selectedMatchers()} regions={region.value === undefined ? undefined : [region.value]} />
      )}
      {!isEmpty && <Warnings texts={advice} />}
      {isFirstUse ? <FirstMinutes /> : isEmpty && <p class="message">There are no spans in this range.</p>}
    </>
  );
}

function Firing({ alerts, exhausted }: { alerts: Alert[]; exhausted: ErrorBudget[] }) {
  const names = [...new Set(exhausted.map(({ service }) => service))];
  const all = <a href={href("alerts")}>{alerts.length > MAX_ALERTS ? "All alerts" : "Details"}</a>;
  return (
    <Card
      title={alerts.length ? "Alerts and budgets" : "Error budgets"}
      note="over all environments and regions"
      tools={all}
    >
      <AlertList alerts={alerts.slice(0, MAX_ALERTS)} />
      {names.length > 0 && (
        <p class="note">
          Error budget of 30 days used up:{" "}
          {names.slice(0, MAX_ALERTS).map((name, i) => [i > 0 && ", ", <a href={serviceHref(name)}>{name}</a>])}
          {names.length > MAX_ALERTS && ` and ${names.length - MAX_ALERTS} more`}
        </p>
      )}
    </Card>
  );
}
