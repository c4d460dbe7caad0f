import { api } from "../core/api";
import { clock } from "../core/format";
import { useLoad } from "../core/load";
import type { TemplateList } from "../core/responses";
import { serviceHref } from "../core/url";
import { Card, Problem } from "../ui/Card";
import { Pager, Search, rowsOfPage, searchText } from "../ui/list";
import { Table } from "../ui/Table";

export function Templates() {
  const { data, error, isStale } = useLoad("templates", (signal) =>
    api<TemplateList>("status/templates", {}, { signal }),
  );
  const all = data?.data.templates ?? [];
  const search = searchText().toLowerCase();
  const found = all.filter(({ service, text, state }) => `${service} ${text} ${state}`.toLowerCase().includes(search));
  return (
    <Card
      title="Span name templates"
      note="an operator changes them with tributary ctl template"
      tools={all.length > 0 && <Search label="Search templates" />}
      isStale={isStale}
    >
      <Problem error={error} />
      {data && !all.length && (
        <p class="muted">
          There are none. A service with more than 1,000 span names in a day gets templates such as GET /users/*.
        </p>
      )}
      {all.length > 0 && (
        <>
          <Table
            label="Templates"
            rows={rowsOfPage(found)}
            columns={[
              ["Template", (row) => row.text],
              ["Service", ({ service }) => <a href={serviceHref(service)}>{service || "(no name)"}</a>],
              ["State", (row) => row.state],
              ["Added", (row) => clock(row.added_ms), "number"],
            ]}
          />
          <Pager total={found.length} />
        </>
      )}
    </Card>
  );
}
