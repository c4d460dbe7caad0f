import { instant } from "../core/api";
import { percent } from "../core/format";
import { useLoad } from "../core/load";
import { period } from "../core/time";
import { Card, Problem } from "../ui/Card";
import { type Column, Table } from "../ui/Table";

const MAX_ROWS = 10;
const RESOURCES = [
  ["CPU", "rate(tributary_tenant_cpu_seconds_total[5m])"],
  ["Memory", "last_over_time(tributary_tenant_memory_bytes[1m])"],
  ["Disk", "last_over_time(tributary_tenant_stored_bytes[1m])"],
];

interface Row {
  name: string;
  /** The tenant's part of what all tenants use, for each of `RESOURCES`. */
  shares: number[];
}

/** The tenants, in the order of their largest shares. */
async function loadShares(signal: AbortSignal): Promise<Row[]> {
  const ask = (query: string) => instant(`sum by (tenant) (${query})`, period.value.end * 1000, { signal });
  const byResource = await Promise.all(RESOURCES.map(([, query]) => ask(query)));
  const byName = new Map<string, number[]>();
  byResource.forEach((tenants, resource) => {
    const total = tenants.reduce((sum, { value }) => sum + value, 0);
    for (const { labels, value } of tenants) {
      const name = labels.tenant ?? "";
      const shares = byName.get(name) ?? RESOURCES.map(() => 0);
      shares[resource] = total > 0 ? value / total : 0;
      byName.set(name, shares);
    }
  });
  const rows = [...byName].map(([name, shares]) => ({ name, shares }));
  return rows.sort((a, b) => Math.max(...b.shares) - Math.max(...a.shares));
}

export function Tenants() {
  const { data: rows = [], error, isStale } = useLoad("tenant shares", loadShares);
  if (!rows.length) return <Problem error={error} />;
  const shown = rows.length > MAX_ROWS ? `, for the ${MAX_ROWS} largest of ${rows.length}` : "";
  const shares = RESOURCES.map(([title], resource): Column<Row> => [
    title,
    (row) => percent(row.shares[resource]),
    "number",
  ]);
  return (
    <Card title="Tenants" note={`shares of what all tenants use${shown}`} isStale={isStale}>
      <Table
        label="Shares of the tenants"
        rows={rows.slice(0, MAX_ROWS)}
        columns={[["Tenant", (row) => row.name], ...shares]}
      />
    </Card>
  );
}
