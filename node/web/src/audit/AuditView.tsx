import { api } from "../core/api";
import { count, dateTime } from "../core/format";
import { useLoad } from "../core/load";
import type { AuditEntry, AuditList } from "../core/responses";
import { mayBeOperator } from "../core/session";
import { parameters } from "../core/url";
import { Card, Problem } from "../ui/Card";
import { type Column, Table } from "../ui/Table";
import { Pager, Search, rowsOfPage, searchText } from "../ui/list";
import "./audit.css";

const MAX_RECORDS = 1000;
/** The parameter `tenant` is the choice in the header, which does not filter the log. */
const TENANT_FILTER = "is.tenant";
const LEVELS: Record<string, string> = { succeeded: "good", started: "warn", failed: "bad" };

const COLUMNS: Column<AuditEntry>[] = [
  ["Time", (record) => dateTime(record.time_ms), "nowrap"],
  ["Actor", (record) => record.actor, "audit-text"],
  ["Address", (record) => record.address, "muted"],
  ["Action", (record) => record.action],
  ["Tenant", (record) => record.tenant],
  ["Details", ({ details, error }) => [details, error && <div class="bad">{error}</div>], "audit-text"],
  ["Outcome", ({ outcome }) => <span class={`badge ${LEVELS[outcome]}`}>{outcome}</span>],
];

export function AuditView() {
  const filters = { tenant: parameters.value[TENANT_FILTER]?.trim(), search: searchText() };
  const { data, error, isStale } = useLoad(mayBeOperator.value ? filters : undefined, (signal) =>
    api<AuditList>("audit", { ...filters, limit: MAX_RECORDS }, { signal, maxAge: 0 }),
  );
  if (!mayBeOperator.value || error?.status === 403)
    return <p class="message">Only operators can read the audit log.</p>;

  const records = data?.data.records ?? [];
  const tools = (
    <>
      <Search label="Filter by tenant" parameter={TENANT_FILTER} />
      <Search label="Search records" />
    </>
  );
  return (
    <Card
      title="Audit log"
      note="the latest changes in the cluster, whatever is selected above"
      tools={tools}
      isStale={isStale}
    >
      <Problem error={error} />
      {records.length > 0 && <Table label="Records" rows={rowsOfPage(records)} columns={COLUMNS} />}
      {data && <Pager total={records.length} />}
      {records.length === MAX_RECORDS && (
        <p class="note">
          These are the latest {count(MAX_RECORDS)} records. For older ones, use the filters or{" "}
          <code>tributary ctl audit --limit 0</code>.
        </p>
      )}
    </Card>
  );
}
