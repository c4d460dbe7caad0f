import { type Alert, isCritical, serviceOf } from "../alerts/alerts";
import { BudgetMeter } from "../alerts/budgets";
import { describeCoverage } from "../core/coverage";
import { millis, perSecond, percent } from "../core/format";
import type { ErrorBudget, Overview, Service } from "../core/responses";
import { parameters, serviceHref } from "../core/url";
import { Card } from "../ui/Card";
import { Pager, Search, SortHeader, isReversed, rowsOfPage, searchText } from "../ui/list";
import { Sparkline } from "./Sparkline";
import { areOver, describeChange, toneOf } from "./changes";
import { describeSampling, meanMsOf, secondsWithData } from "./services";

/** The sparkline of failures reaches its full height at this share, or at a higher one. */
const FAILURES_TOP = 0.05;

const failureShare = ({ failures, requests }: Service) => failures / requests;

const ORDERS = new Map<string | undefined, (a: Service, b: Service) => number>([
  ["name", (a, b) => (a.service < b.service ? -1 : 1)],
  ["requests", (a, b) => b.requests - a.requests],
  ["failures", (a, b) => (failureShare(b) || 0) - (failureShare(a) || 0)],
  ["mean", (a, b) => (meanMsOf(b) || 0) - (meanMsOf(a) || 0)],
  ["latency", (a, b) => (b.p95Ms ?? 0) - (a.p95Ms ?? 0)],
]);

interface Props {
  overview: Overview;
  alerts: Alert[];
  budgets: ErrorBudget[];
  isStale: boolean;
}

export function ServiceTable({ overview, alerts, budgets, isStale }: Props) {
  const { sort } = parameters.value;
  const wanted = searchText().toLowerCase();
  const services = overview.services.filter(({ service }) => service.toLowerCase().includes(wanted));
  if (ORDERS.has(sort)) services.sort(ORDERS.get(sort));
  if (isReversed()) services.reverse();
  const seconds = secondsWithData(overview);
  const estimates = services.some(describeSampling) ? " ≈ marks estimates from sampled spans." : "";

  return (
    <Card
      title="All services"
      note={`All requests ${describeCoverage()}.${estimates}`}
      tools={<Search label="Search services" />}
      isStale={isStale}
    >
      <table class="list services">
        <thead>
          <tr>
            <SortHeader title="Service" column="name" sort={sort} />
            <SortHeader title="Requests" column="requests" sort={sort} />
            <SortHeader title="Failed" column="failures" sort={sort} />
            <SortHeader title="Mean latency" column="mean" sort={sort} />
            <SortHeader title="p95" column="latency" sort={sort} />
            <th scope="col" class="budget-column">
              Error budget left, of 30 days
            </th>
          </tr>
        </thead>
        <tbody>
          {rowsOfPage(services).map((row) => (
            <tr key={row.service}>
              <th scope="row">
                <StatusDot row={row} alerts={alerts.filter((alert) => serviceOf(alert) === row.service)} />
                <a href={serviceHref(row.service)}>{row.service || "(no name)"}</a>
              </th>
              <td class="number" title={describeSampling(row)}>
                <Sparkline overview={overview} values={row.counts} color="var(--series-0)">
                  {describeSampling(row) && "≈ "}
                  {perSecond(row.requests / seconds)}
                </Sparkline>
              </td>
              <td class={`number ${row.failures ? "" : "muted"}`}>
                <Sparkline
                  overview={overview}
                  values={row.counts.map((all, i) => (all ? row.failureCounts[i] / all : null))}
                  color={row.changes.some(({ kind }) => kind === "failures") ? "var(--bad)" : "var(--series-7)"}
                  top={FAILURES_TOP}
                >
                  {percent(failureShare(row))}
                </Sparkline>
              </td>
              <td class="number">
                <Sparkline overview={overview} values={row.meansMs} color="var(--series-3)">
                  {millis(meanMsOf(row))}
                </Sparkline>
              </td>
              <td class="number">{millis(row.p95Ms ?? NaN)}</td>
              <td class="budget-column">
                {budgets
                  .filter(({ service }) => service === row.service)
                  .map((budget) => (
                    <BudgetMeter budget={budget} />
                  ))}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      <Pager total={services.length} />
    </Card>
  );
}

/** Has the colour of the service's worst alert or change. It is a ring if all of that is over. */
function StatusDot({ row: { changes }, alerts }: { row: Service; alerts: Alert[] }) {
  const reasons = [
    ...alerts.map(({ annotations, rule }) => annotations?.summary ?? rule.name),
    ...changes.map(describeChange),
  ];
  if (!reasons.length) return <i class="dot usual" />;
  const tone = alerts.some(isCritical) || toneOf(changes) === "bad" ? "bad" : "warn";
  const isOver = !alerts.length && areOver(changes);
  return (
    <i
      class={`dot ${tone} ${isOver ? "over" : ""}`}
      role="img"
      aria-label={`${tone === "bad" ? "Critical" : "Warning"}${isOver ? ", ended" : ""}:`}
      title={reasons.join("\n")}
    />
  );
}
