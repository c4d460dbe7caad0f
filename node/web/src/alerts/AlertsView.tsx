import { useState } from "preact/hooks";
import { count, number, plural } from "../core/format";
import type { RuleSummary } from "../core/responses";
import { queryHref, serviceHref } from "../core/url";
import { Card, Problem } from "../ui/Card";
import { Pager, Search, rowsOfPage, searchText } from "../ui/list";
import { AlertList } from "./AlertList";
import { type Alert, useAlerts } from "./alerts";
import { BudgetMeter, goalOf, shareLeft, useBudgets } from "./budgets";

const ALERTS_AT_ONCE = 50;

export function AlertsView() {
  const { data, error } = useAlerts();
  return (
    <>
      <Problem error={error} />
      {data && <Alerts title="Firing" alerts={data.firing} />}
      {data && data.pending.length > 0 && <Alerts title="Pending" alerts={data.pending} />}
      <Budgets />
      {data && <Rules rules={data.rules} failed={data.failed} />}
    </>
  );
}

function Alerts({ title, alerts }: { title: string; alerts: Alert[] }) {
  const [shown, setShown] = useState(ALERTS_AT_ONCE);
  return (
    <Card
      title={title}
      note={alerts.length ? plural(alerts.length, "alert") : <span class="good">No alert is firing.</span>}
    >
      {alerts.length > 0 && <AlertList alerts={alerts.slice(0, shown)} isDetailed />}
      {alerts.length > shown && <button onClick={() => setShown(shown + ALERTS_AT_ONCE)}>Show more</button>}
    </Card>
  );
}

function Budgets() {
  const { data, error } = useBudgets();
  const wanted = searchText().toLowerCase();
  const budgets = (data?.budgets ?? []).filter(({ service }) => service.toLowerCase().includes(wanted));
  budgets.sort((a, b) => shareLeft(a) - shareLeft(b));
  return (
    <Card title="Error budgets" note="of the last 30 days, over all regions" tools={<Search label="Search services" />}>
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

function Rules({ rules, failed }: { rules: RuleSummary[]; failed: RuleSummary[] }) {
  const link = (rule: RuleSummary) => <a href={queryHref(rule.query)}>{rule.name}</a>;
  return (
    <Card title="Rules">
      {failed.map((rule) => (
        <p class="message bad">
          {link(rule)} cannot be evaluated: {rule.lastError}
        </p>
      ))}
      <details>
        <summary>{plural(rules.length, "alerting rule")}</summary>
        <ul class="rows rules">
          {rules.map((rule) => (
            <li>
              {link(rule)} <code class="muted clip">{rule.query}</code>
            </li>
          ))}
        </ul>
      </details>
    </Card>
  );
}
