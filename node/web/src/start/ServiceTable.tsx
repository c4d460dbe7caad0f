import { type Alert, isCritical, serviceOf } from "../alerts/alerts";
import { BudgetMeter } from "../alerts/budgets";
import { count, millis, percent } from "../core/format";
import type { ErrorBudget, Overview, Service } from "../core/responses";
import { parameters, serviceHref } from "../core/url";
import { Card } from "../ui/Card";
import { Pager, Search, SortHeader, isReversed, rowsOfPage, searchText } from "../ui/list";
import { Sparkline } from "./Sparkline";
import { describeChange, isOngoing, toneOf } from "./changes";
import { describeSampling } from "./services";

/** The sparkline of failures reaches its full height at this share, or at a higher one. */
const FAILURES_TOP = 0.05;

const failureShare = ({ failures, requests }: Service) => failures / requests;

const ORDERS = new Map<string | undefined, (a: Service, b: Service) => number>([
  ["name", (a, b) => (a.service < b.service ? -1 : 1)],
  ["requests", (a, b) => b.requests - a.requests],
  ["failures", (a, b) => (failureShare(b) || 0) - (failureShare(a) || 0)],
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

  return (
    <Card
      title="All services"
      note={services.some(describeSampling) && "≈ marks estimates from sampled spans."}
      tools={<Search label="Search services" />}
      isStale={isStale}
    >
      <table class="list services">
        <thead>
          <tr>
            <SortHeader title="Service" column="name" sort={sort} />
            <SortHeader title="Requests" column="requests" sort={sort} />
            <th scope="col" class="trend wide-only">
              Traffic
            </th>
            <SortHeader title="Failed" column="failures" sort={sort} />
            <th scope="col" class="trend wide-only">
              Failures
            </th>
            <SortHeader title="p95" column="latency" sort={sort} />
            <th scope="col" class="trend wide-only">
              Mean latency
            </th>
            <th scope="col" class="budget-column">
              Error budget left
            </th>
          </tr>
        </thead>
        <tbody>
          {rowsOfPage(services).map((row) => (
            <tr key={row.service}>
              <th scope="row" class="clip" title={row.service}>
                <StatusDot row={row} alerts={alerts.filter((alert) => serviceOf(alert) === row.service)} />
                <a href={serviceHref(row.service)}>{row.service || "(no name)"}</a>
              </th>
              <td class="number" title={describeSampling(row)}>
                {describeSampling(row) && "≈ "}
                {count(row.requests)}
              </td>
              <td class="wide-only">
                <Sparkline overview={overview} values={row.counts} color="var(--series-0)" />
              </td>
              <td class={`number ${row.failures ? "" : "muted"}`}>{percent(failureShare(row))}</td>
              <td class="wide-only">
                <Sparkline
                  overview={overview}
                  values={row.counts.map((all, i) => (all ? row.failureCounts[i] / all : null))}
                  color={row.changes.some(({ kind }) => kind === "failures") ? "var(--bad)" : "var(--series-7)"}
                  top={FAILURES_TOP}
                />
              </td>
              <td class="number">{millis(row.p95Ms ?? NaN)}</td>
              <td class="wide-only">
                <Sparkline overview={overview} values={row.meansMs} color="var(--series-3)" />
              </td>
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

/** Has the colour of the service's worst firing alert or ongoing change. */
function StatusDot({ row: { changes }, alerts }: { row: Service; alerts: Alert[] }) {
  const reasons = [
    ...alerts.map(({ annotations, rule }) => annotations?.summary ?? rule.name),
    ...changes.filter(isOngoing).map((change) => describeChange(change)),
  ];
  if (!reasons.length) return <i class="dot usual" />;
  const tone = alerts.some(isCritical) || toneOf(changes) === "bad" ? "bad" : "warn";
  return (
    <i
      class={`dot ${tone}`}
      role="img"
      aria-label={tone === "bad" ? "Critical:" : "Warning:"}
      title={reasons.join("\n")}
    />
  );
}
