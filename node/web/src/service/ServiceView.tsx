import { AlertList } from "../alerts/AlertList";
import { useAlerts } from "../alerts/alerts";
import { BudgetMeter, useBudgets } from "../alerts/budgets";
import { regionMatchers } from "../core/promql";
import { settings } from "../core/status";
import { parameters } from "../core/url";
import { describeChange, describeSampling, toneOf, useOverview } from "../start/services";
import { Card, Problem } from "../ui/Card";
import { Causes, useCauses } from "./Causes";
import { Graphs } from "./Graphs";
import { Instances } from "./Instances";
import { Models } from "./Models";
import { Operations } from "./Operations";
import { Regions } from "./Regions";
import { Traces } from "./Traces";
import { useExemplars } from "./exemplars";
import { MODEL, serviceMatchers, useScope } from "./scope";
import "./service.css";

const MAX_ALERTS = 3;

export function ServiceView() {
  const service = parameters.value.name ?? "";
  const { scope, error } = useScope(service);
  const causes = useCauses(service);
  const exemplars = useExemplars(scope);
  const offset = causes.data?.offset ?? undefined;
  // Instances and tokens lack the labels by which the graphs are filtered.
  const unfiltered = [...serviceMatchers(service), ...regionMatchers()];
  return (
    <>
      <Heading service={service} />
      <Problem error={error} />
      <div class="explanation">
        <Causes loaded={causes} />
        <Traces loaded={exemplars} />
      </div>
      {scope && <Graphs scope={scope} offset={offset} exemplars={exemplars.isStale ? [] : (exemplars.data ?? [])} />}
      {scope && scope.regions.length > 1 && (
        <Regions scope={scope} offset={offset} suggested={causes.data?.causes[0]?.kind} />
      )}
      {scope?.dimensions.includes(MODEL) && <Models matchers={unfiltered} regions={scope.regions} />}
      {scope && <Operations scope={scope} />}
      <Instances matchers={unfiltered} />
      <Alerts service={service} />
    </>
  );
}

function Heading({ service }: { service: string }) {
  const row = useOverview().data?.services.find((row) => row.service === service);
  const budgets = useBudgets().data?.budgets.filter((budget) => budget.service === service) ?? [];
  return (
    <div class="service-head">
      <h1>{service || "(no name)"}</h1>
      <div class={row && toneOf(row)}>
        {row?.changes.map((change) => (
          <div>{describeChange(change)}</div>
        ))}
        {row && <div class="note">{describeSampling(row)}</div>}
      </div>
      {budgets.length > 0 && (
        <div class="tools">
          <span class="note wide-only">Error budget left:</span>
          {budgets.map((budget) => (
            <BudgetMeter budget={budget} />
          ))}
        </div>
      )}
    </div>
  );
}

function Alerts({ service }: { service: string }) {
  const alerts = useAlerts().data?.firing.filter(({ labels }) => labels[settings.names.service] === service) ?? [];
  return alerts.length ? (
    <Card title="Firing">
      <AlertList alerts={alerts.slice(0, MAX_ALERTS)} isDetailed />
    </Card>
  ) : null;
}
