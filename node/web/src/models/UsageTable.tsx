import { compact, count, millis, number, percent } from "../core/format";
import { labelTitle, valueTitle } from "../service/scope";
import { Table } from "../ui/Table";
import { Cost, MissingPrices } from "./prices";
import type { Usage } from "./usage";

const quantiles = (p50: number, p95: number) => (Number.isNaN(p50) ? "–" : `${millis(p50)} / ${millis(p95)}`);

export function UsageTable({ usage: { by, rows, unpriced }, maxRows }: { usage: Usage; maxRows: number }) {
  const title = labelTitle(by);
  return (
    <>
      <Table
        label={`Calls and tokens by ${title}`}
        rows={rows.slice(0, maxRows)}
        columns={[
          [title[0].toUpperCase() + title.slice(1), ({ labels }) => valueTitle(labels[by])],
          ["Cost", (row) => <Cost value={row.cost} isPartial={row.unpriced > 0} />, "number"],
          ["Calls", ({ calls }) => (calls ? count(calls) : "–"), "number"],
          ["Failed", ({ failed }) => percent(failed), "number"],
          ["Rate limited", ({ calls, rateLimited }) => (calls ? count(rateLimited || 0) : "–"), "number"],
          ["Truncated", ({ truncated }) => percent(truncated), "number"],
          ["Input tokens", ({ input }) => compact(input), "number"],
          ["Cached", ({ input, cached }) => percent(cached / input), "number"],
          ["Output tokens", ({ output }) => compact(output), "number"],
          ["Reasoning", ({ output, reasoning }) => percent(reasoning / output), "number"],
          ["Duration p50 / p95", ({ p50, p95 }) => quantiles(p50, p95), "number"],
          ["First token p50 / p95", (row) => quantiles(row.firstTokenP50, row.firstTokenP95), "number"],
          ["Tokens/s p50", ({ speed }) => number(speed), "number"],
        ]}
      />
      {rows.length > maxRows && (
        <p class="note">
          These are the {maxRows} of {count(rows.length)} with the highest cost.
        </p>
      )}
      <MissingPrices models={unpriced} showsCommand />
    </>
  );
}
