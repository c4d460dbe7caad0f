import { type Budget, BudgetMeter } from "../alerts/budgets";
import { count, millis, percent } from "../core/format";
import { parameters, serviceHref } from "../core/url";
import { Card } from "../ui/Card";
import { Pager, Search, SortHeader, isReversed, rowsOfPage, searchText } from "../ui/list";
import { Sparkline } from "./Sparkline";
import { type Overview, type Service, describeSampling, toneOf } from "./services";

const failureShare = ({ failures, requests }: Service) => failures / requests;

const ORDERS = new Map<string | undefined, (a: Service, b: Service) => number>([
  ["name", (a, b) => (a.service < b.service ? -1 : 1)],
  ["requests", (a, b) => b.requests - a.requests],
  ["failures", (a, b) => (failureShare(b) || 0) - (failureShare(a) || 0)],
  ["latency", (a, b) => (b.p95Ms ?? 0) - (a.p95Ms ?? 0)],
]);

interface Props {
  overview: Overview;
  budgets: Budget[];
  isStale: boolean;
}

export function ServiceTable({ overview, budgets, isStale }: Props) {
  const { sort } = parameters.value;
  const wanted = searchText().toLowerCase();
  const services = overview.services.filter(({ service }) => service.toLowerCase().includes(wanted));
  if (ORDERS.has(sort)) services.sort(ORDERS.get(sort));
  if (isReversed()) services.reverse();

  return (
    <Card
      title="All services"
      note={`Every span counts as a request.${services.some(describeSampling) ? " ≈ marks estimates from sampled spans." : ""}`}
      tools={<Search label="Search services" />}
      isStale={isStale}
    >
      <table class="list services">
        <thead>
          <tr>
            <SortHeader title="Service" column="name" sort={sort} />
            <th scope="col" class="wide-only">
              Traffic
            </th>
            <SortHeader title="Requests" column="requests" sort={sort} />
            <SortHeader title="Failed" column="failures" sort={sort} />
            <SortHeader title="p95" column="latency" sort={sort} />
            <th scope="col" class="budget-column">
              Error budget left
            </th>
          </tr>
        </thead>
        <tbody>
          {rowsOfPage(services).map((row) => (
            <tr key={row.service}>
              <th scope="row" class="clip" title={row.service}>
                <i class={`dot ${row.changes.length ? toneOf(row) : "usual"}`} />
                <a href={serviceHref(row.service)}>{row.service || "(no name)"}</a>
              </th>
              <td class="wide-only">
                <Sparkline overview={overview} counts={row.counts} />
              </td>
              <td class="number" title={describeSampling(row)}>
                {describeSampling(row) && "≈ "}
                {count(row.requests)}
              </td>
              <td class={`number ${row.failures ? "" : "muted"}`}>{percent(failureShare(row))}</td>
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
