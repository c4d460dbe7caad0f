import type { Labels } from "../core/api";
import { count, millis, percent } from "../core/format";
import { useLoad } from "../core/load";
import { anyOf, contains } from "../core/promql";
import { settings } from "../core/status";
import { parameters } from "../core/url";
import { Card, Problem } from "../ui/Card";
import { PAGE_ROWS, Pager, Search, SortHeader, isReversed, requestedPage, rowsOfPage, searchText } from "../ui/list";
import { TOTALS, total } from "./measures";
import { type Scope, filterHref, filters, valueTitle } from "./scope";

type Column = keyof typeof TOTALS;

export function Operations({ scope }: { scope: Scope }) {
  const { spanName } = settings.names;
  const sort = (Object.keys(TOTALS) as Column[]).find((column) => column === parameters.value.sort) ?? "requests";
  const key = [scope.matchers, searchText(), sort, isReversed(), requestedPage()];
  const { data, error, isStale } = useLoad(key, (signal) => loadPage(scope, sort, signal));

  return (
    <Card title="Operations" tools={<Search label="Search operations" />} isStale={isStale}>
      <Problem error={error} />
      <table class="list operations">
        <thead>
          <tr>
            <th scope="col">Operation</th>
            <SortHeader title="Requests" column="requests" sort={sort} />
            <SortHeader title="Failed" column="failures" sort={sort} />
            <SortHeader title="p95" column="latency" sort={sort} />
          </tr>
        </thead>
        <tbody>
          {data?.rows.map(({ id, name, kind, requests = 0, failures = 0, latency = NaN }) => (
            <tr key={id}>
              <th scope="row" class="clip" title={name}>
                <a href={filterHref({ ...filters(), [spanName]: name })} onClick={() => scrollTo(0, 0)}>
                  {name || "(no name)"}
                </a>{" "}
                <span class="note">{valueTitle(kind)}</span>
              </th>
              <td class="number">{count(requests)}</td>
              <td class={`number ${failures ? "" : "muted"}`}>{percent(failures / requests)}</td>
              <td class="number">{millis(latency)}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {data && <Pager total={data.length} />}
    </Card>
  );
}

/** The server ranks the operations. All columns are loaded only for those of one page. */
async function loadPage(scope: Scope, sort: Column, signal: AbortSignal) {
  const { spanName, kind } = settings.names;
  const by = [spanName, kind];
  const idOf = (labels: Labels) => `${labels[spanName]} ${labels[kind]}`;
  const matchers = searchText() ? [...scope.matchers, contains(spanName, searchText())] : scope.matchers;
  const active = `(${TOTALS.requests(matchers, by)} > 0)`;
  const ranking = {
    requests: active,
    failures: `${TOTALS.failures(matchers, by)} / ${active} or 0 * ${active}`,
    latency: `${TOTALS.latency(matchers, by)} >= 0`,
  }[sort];
  const [ranked, [all]] = await Promise.all([
    total(`${isReversed() ? "bottomk" : "topk"}(${requestedPage() * PAGE_ROWS}, ${ranking})`, signal),
    total(`count${active}`, signal),
  ]);
  ranked.sort((a, b) => (isReversed() ? a.value - b.value : b.value - a.value));
  const visible = rowsOfPage(ranked).map(({ labels }) => ({
    id: idOf(labels),
    name: labels[spanName] ?? "",
    kind: labels[kind],
  }));

  const named = [
    ...scope.matchers,
    anyOf(
      spanName,
      visible.map(({ name }) => name),
    ),
  ];
  const column = async (name: Column) => {
    const found = visible.length ? await total(TOTALS[name](named, by), signal) : [];
    return new Map(found.map(({ labels, value }) => [idOf(labels), value]));
  };
  const [requests, failures, latency] = await Promise.all([column("requests"), column("failures"), column("latency")]);
  const rows = visible.map((row) => ({
    ...row,
    requests: requests.get(row.id),
    failures: failures.get(row.id),
    latency: latency.get(row.id),
  }));
  return { rows, length: all?.value ?? 0 };
}
