import { AlertList } from "../alerts/AlertList";
import { incidentOf, serviceOf, useAlerts } from "../alerts/alerts";
import { BudgetMeter, budgetPeriod, goalOf, useBudgets } from "../alerts/budgets";
import { selectedMatchers } from "../core/promql";
import type { Service } from "../core/responses";
import { isLive } from "../core/time";
import { parameters } from "../core/url";
import { IncidentList } from "../incidents/IncidentList";
import { ModelsCard } from "../models/ModelsCard";
import { describeChange, ongoingFirst, toneOf } from "../start/changes";
import { describeSampling, useOverview } from "../start/services";
import { Card, Problem } from "../ui/Card";
import { Causes } from "./Causes";
import { DependencyOperations } from "./DependencyOperations";
import { Graphs } from "./Graphs";
import { Instances } from "./Instances";
import { LogsLink } from "./LogsLink";
import { Neighbours } from "./Neighbours";
import { Operations } from "./Operations";
import { Regions } from "./Regions";
import { Traces } from "./Traces";
import { comparisonOf } from "./comparison";
import { useExemplars } from "./exemplars";
import { useExplanation } from "./explanation";
import { requestMatchers, serviceMatchers, useScope } from "./scope";
import "./service.css";

const MAX_ALERTS = 3;
const MAX_CHANGES = 4;

export function ServiceView() {
  const service = parameters.value.name ?? "";
  const { scope, error } = useScope(service);
  const causes = useExplanation(service);
  const exemplars = useExemplars(scope);
  const offset = causes.data?.offset ?? undefined;
  const { data: overview, error: overviewError, isStale } = useOverview({ service });
  const comparison = overview ? comparisonOf(service, overview) : undefined;
  const firing = useAlerts().data?.firing ?? [];
  const alerts = isLive.value ? firing.filter((alert) => serviceOf(alert) === service) : [];
  const otherAlerts = alerts.filter((alert) => !overview?.incidents.some(({ id }) => id === incidentOf(alert)));
  return (
    <>
      <Heading service={service} row={overview?.services.find((row) => row.service === service)} />
      <Problem error={error ?? overviewError} />
      {overview && <IncidentList incidents={overview.incidents} alerts={alerts} isStale={isStale} />}
      <div class="explanation">
        <Causes service={service} loaded={causes} />
        <Traces loaded={exemplars} />
      </div>
      {scope && <Graphs scope={scope} offset={offset} exemplars={exemplars.isStale ? [] : (exemplars.data ?? [])} />}
      {overview && <Neighbours service={service} overview={overview} isStale={isStale} />}
      {scope && comparison && <Operations scope={scope} comparison={comparison} />}
      {overview && comparison && (
        <DependencyOperations service={service} calls={overview.calls} comparison={comparison} />
      )}
      {scope && scope.regions.length > 1 && (
        <Regions scope={scope} offset={offset} suggested={causes.data?.causes[0]?.kind} />
      )}
      {/* Tokens and instances lack the labels by which the graphs are filtered. */}
      {scope && <ModelsCard matchers={[...serviceMatchers(service), ...selectedMatchers()]} regions={scope.regions} />}
      <Instances matchers={[...requestMatchers(service), ...selectedMatchers()]} />
      {otherAlerts.length > 0 && (
        <Card title="Firing">
          <AlertList alerts={otherAlerts.slice(0, MAX_ALERTS)} isDetailed />
        </Card>
      )}
    </>
  );
}

function Heading({ service, row }: { service: string; row?: Service }) {
  const budgets = useBudgets(service).data?.budgets.filter((budget) => budget.service === service) ?? [];
  return (
    <div class="service-head">
      <h1>{service || "(no name)"}</h1>
      <LogsLink service={service} />
      <div class="service-changes">
        {[...(row?.changes ?? [])]
          .sort(ongoingFirst)
          .slice(0, MAX_CHANGES)
          .map((change) => (
            <div class={toneOf([change])}>{describeChange(change)}</div>
          ))}
        {row && <div class="note">{describeSampling(row)}</div>}
      </div>
      {budgets.length > 0 && (
        <div class="service-budgets">
          <div class="tools">
            <span class="note wide-only">Error budget left, of {budgetPeriod()}:</span>
            {budgets.map((budget) => (
              <BudgetMeter budget={budget} />
            ))}
          </div>
          {budgets
            .filter(({ isDerived }) => isDerived)
            .map((budget) => (
              <div class="note">Objective: {goalOf(budget)}</div>
            ))}
        </div>
      )}
    </div>
  );
}
