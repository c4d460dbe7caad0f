import { useState } from "preact/hooks";
import { count, number, plural } from "../core/format";
import { incidentHref, serviceHref } from "../core/url";
import { headlineOf } from "../incidents/Sentence";
import { Card, Problem, Warnings } from "../ui/Card";
import { Pager, Search, rowsOfPage, searchText } from "../ui/list";
import { AlertList } from "./AlertList";
import { Rules } from "./Rules";
import { type Alert, incidentOf, useAlerts } from "./alerts";
import { BudgetMeter, budgetPeriod, goalOf, shareLeft, useBudgets } from "./budgets";

const ALERTS_AT_ONCE = 50;

export function AlertsView() {
  const { data, error } = useAlerts();
  return (
    <>
      <Problem error={error} />
      <Warnings texts={data?.warnings} />
      {data && <Alerts title="Firing" alerts={data.firing} />}
      {data && data.pending.length > 0 && <Alerts title="Pending" alerts={data.pending} />}
      <Budgets />
      <Rules />
    </>
  );
}

function Alerts({ title, alerts }: { title: string; alerts: Alert[] }) {
  const [shown, setShown] = useState(ALERTS_AT_ONCE);
  const ids = [...new Set(alerts.flatMap((alert) => incidentOf(alert) ?? []))];
  const ofIncident = (all: Alert[], id?: string) => all.filter((alert) => incidentOf(alert) === id);
  const visible = [...ids, undefined].flatMap((id) => ofIncident(alerts, id)).slice(0, shown);
  const others = ofIncident(visible);
  return (
    <Card
      title={title}
      note={alerts.length ? `${plural(alerts.length, "alert")} now` : <span class="good">No alert is firing.</span>}
    >
      {ids.map((id) => (
        <IncidentAlerts id={id} alerts={ofIncident(visible, id)} />
      ))}
      {ids.length > 0 && others.length > 0 && <h3>Without an incident</h3>}
      {others.length > 0 && <AlertList alerts={others} isDetailed />}
      {alerts.length > shown && <button onClick={() => setShown(shown + ALERTS_AT_ONCE)}>Show more</button>}
    </Card>
  );
}

function IncidentAlerts({ id, alerts }: { id: string; alerts: Alert[] }) {
  if (!alerts.length) return null;
  const [{ annotations, activeAt }] = alerts;
  return (
    <div role="group" aria-label={`Alerts of incident ${id}`}>
      <h3 class="sentence">
        <a href={incidentHref(id)}>Incident {id}</a>{" "}
        {headlineOf({ text: annotations.incident ?? "", since: Date.parse(activeAt), until: null })}
      </h3>
      <AlertList alerts={alerts} isDetailed />
    </div>
  );
}

function Budgets() {
  const { data, error } = useBudgets();
  const wanted = searchText().toLowerCase();
  const budgets = (data?.budgets ?? []).filter(({ service }) => service.toLowerCase().includes(wanted));
  budgets.sort((a, b) => shareLeft(a) - shareLeft(b));
  return (
    <Card
      title="Error budgets"
      note={`of ${budgetPeriod()}, over all environments and regions`}
      tools={<Search label="Search services" />}
    >
      <Problem error={error} />
      <table class="budgets">
        <thead>
          <tr>
            <th scope="col">Service</th>
            <th scope="col" class="wide-only">
              Objective
            </th>
            <th scope="col" class="number wide-only">
              Requests
            </th>
            <th scope="col" class="number">
              Missed
            </th>
            <th scope="col" class="number wide-only">
              Allowed
            </th>
            <th scope="col">Budget left</th>
          </tr>
        </thead>
        <tbody>
          {rowsOfPage(budgets).map((budget) => (
            <tr key={budget.service + budget.slo}>
              <th scope="row">
                <a href={serviceHref(budget.service)}>{budget.service || "(no name)"}</a>
              </th>
              <td class="wide-only muted">{goalOf(budget)}</td>
              <td class="number wide-only">{count(budget.requests)}</td>
              <td class="number">{number(budget.bad)}</td>
              <td class="number wide-only">{number(budget.budget)}</td>
              <td>
                <BudgetMeter budget={budget} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {data && <Pager total={budgets.length} />}
      {data?.infos.map((info) => (
        <p class="note">{info}</p>
      ))}
    </Card>
  );
}
