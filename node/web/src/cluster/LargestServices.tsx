import { hasKey, instant } from "../core/api";
import { count, percent } from "../core/format";
import { useLoad } from "../core/load";
import { selectedMatchers, selector } from "../core/promql";
import { settings } from "../core/status";
import { period } from "../core/time";
import { serviceHref } from "../core/url";
import { Card, Problem } from "../ui/Card";
import { Table } from "../ui/Table";

const MAX_SERVICES = 10;

export function LargestServices({ isOperator }: { isOperator: boolean }) {
  const { calls, service } = settings.names;
  const query = `count by (${service}) (${selector(calls, selectedMatchers())})`;
  const { data, error, isStale } = useLoad(query, (signal) => instant(query, period.value.end * 1000, { signal }));
  const total = data?.reduce((sum, row) => sum + row.value, 0) ?? 0;
  const rows = data?.map(({ labels, value }) => ({ name: labels[service] ?? "", value })) ?? [];
  rows.sort((a, b) => b.value - a.value || a.name.localeCompare(b.name));
  const none =
    isOperator && hasKey
      ? "An operator key cannot read span metrics. Use a tenant's API key to see its services."
      : "No service has span metrics.";
  return (
    <Card
      title="Services with the most label sets"
      note="each distinct combination of label values is one label set"
      isStale={isStale}
    >
      <Problem error={error} />
      {data?.length === 0 && <p class="muted">{none}</p>}
      {total > 0 && (
        <Table
          label="Label sets by service"
          rows={rows.slice(0, MAX_SERVICES)}
          columns={[
            ["Service", ({ name }) => <a href={serviceHref(name)}>{name || "(no name)"}</a>],
            ["Label sets", (row) => count(row.value), "number"],
            [`Share of all ${count(total)} label sets`, (row) => percent(row.value / total), "number"],
          ]}
        />
      )}
    </Card>
  );
}
