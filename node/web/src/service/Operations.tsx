import { instant } from "../core/api";
import { useLoad } from "../core/load";
import { anyOf, contains } from "../core/promql";
import { settings } from "../core/status";
import { parameters } from "../core/url";
import { Card, Problem } from "../ui/Card";
import { PAGE_ROWS, Pager, Search, SortHeader, isReversed, requestedPage, rowsOfPage, searchText } from "../ui/list";
import { Figure } from "./Figure";
import { type Comparison, describeComparison, keyOf, loadFigures } from "./comparison";
import { TOTALS, increase, onlyFailed, quantile } from "./measures";
import { type Scope, filterHref, filters, valueTitle } from "./scope";

type Column = keyof typeof TOTALS;

export function Operations({ scope, comparison }: { scope: Scope; comparison: Comparison }) {
  const { spanName } = settings.names;
  const sort = (Object.keys(TOTALS) as Column[]).find((column) => column === parameters.value.sort) ?? "requests";
  const key = [scope.matchers, keyOf(comparison), searchText(), sort, isReversed(), requestedPage()];
  const { data, error, isStale } = useLoad(key, (signal) => loadPage(scope, comparison, sort, signal));

  return (
    <Card
      title="Operations"
      note={describeComparison(comparison)}
      tools={<Search label="Search operations" />}
      isStale={isStale}
    >
      <Problem error={error} />
      <table class="list operations">
        <thead>
          <tr>
            <th scope="col">Operation</th>
            <SortHeader title="Rate" column="requests" sort={sort} />
            <SortHeader title="Failed" column="failures" sort={sort} />
            <th scope="col" class="number wide-only">
              Mean
            </th>
            <SortHeader title="p95" column="latency" sort={sort} />
          </tr>
        </thead>
        <tbody>
          {data?.rows.map(({ name, kind, figures }) => (
            <tr key={`${kind} ${name}`}>
              <th scope="row" class="clip" title={name}>
                <a href={filterHref({ ...filters(), [spanName]: name })} onClick={() => scrollTo(0, 0)}>
                  {name || "(no name)"}
                </a>{" "}
                <span class="note">{valueTitle(kind)}</span>
              </th>
              <td class="number">
                <Figure name="rate" of={figures} />
              </td>
              <td class="number">
                <Figure name="failed" of={figures} />
              </td>
              <td class="number wide-only">
                <Figure name="mean" of={figures} />
              </td>
              <td class="number">
                <Figure name="p95" of={figures} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {data && <Pager total={data.length} />}
    </Card>
  );
}

/** The server ranks the operations by their figures after the change. All columns are loaded only for one page. */
async function loadPage(scope: Scope, comparison: Comparison, sort: Column, signal: AbortSignal) {
  const { spanName, kind, calls, latency } = settings.names;
  const by = [spanName, kind];
  const matchers = searchText() ? [...scope.matchers, contains(spanName, searchText())] : scope.matchers;
  const { start, end } = comparison.after;
  const active = `(${TOTALS.requests(matchers, by)} > 0)`;
  const requests = `(${increase(calls, matchers, by, end - start)} > 0)`;
  const figure = {
    requests,
    failures: `${increase(calls, onlyFailed(matchers), by, end - start)} / ${requests}`,
    latency: `${quantile(0.95, increase(`${latency}_bucket`, matchers, [...by, "le"], end - start))} >= 0`,
  }[sort];
  const ranking = `${isReversed() ? "bottomk" : "topk"}(${requestedPage() * PAGE_ROWS}, ${figure} or 0 * ${active})`;
  const [ranked, [all]] = await Promise.all([
    instant(ranking, end, { signal }),
    instant(`count(${requests} or ${active})`, end, { signal }),
  ]);
  if (!ranked.length) return { rows: [], length: 0 };

  ranked.sort((a, b) => (isReversed() ? a.value - b.value : b.value - a.value));
  const visible = rowsOfPage(ranked);
  const names = visible.map(({ labels }) => labels[spanName] ?? "");
  const figuresOf = await loadFigures(
    { calls, latency },
    [...scope.matchers, anyOf(spanName, names)],
    by,
    comparison,
    signal,
  );
  const rows = visible.map(({ labels }, i) => ({ name: names[i], kind: labels[kind], figures: figuresOf(labels) }));
  return { rows, length: all?.value ?? 0 };
}
