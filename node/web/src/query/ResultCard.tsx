import { clock, count, duration, millis } from "../core/format";
import type { Loaded } from "../core/load";
import { period } from "../core/time";
import { update } from "../core/url";
import { Graph } from "../graph/Graph";
import { Card } from "../ui/Card";
import { Table } from "../ui/Table";
import { Report } from "./Report";
import { downloadCsv } from "./csv";
import { showsTable } from "./links";
import { type Results, type Row, letterOf } from "./results";
import { seconds } from "./sentences";

const MAX_ROWS = 300;
const MAX_SAMPLES = 20;

export function ResultCard({ loaded }: { loaded: Loaded<Results> }) {
  const { chart, rows, warnings = [], reports = [], tookMs = 0 } = loaded.data ?? {};
  const found = (chart?.lines ?? rows)?.length;
  const tools = (
    <>
      <button aria-pressed={!showsTable.value} onClick={() => update({ "g0.tab": undefined })}>
        Graph
      </button>
      <button aria-pressed={showsTable.value} onClick={() => update({ "g0.tab": "table" })}>
        Last values
      </button>
      <button disabled={!found} onClick={() => downloadCsv(loaded.data!)}>
        CSV
      </button>
    </>
  );
  const summary = found === undefined ? "The query has failed" : `${count(found)} series`;
  const note = (
    <>
      <span role="status">{loaded.isStale ? "Running…" : summary}</span>
      {!loaded.isStale && found !== undefined && ` in ${millis(Math.round(tookMs))}`}
    </>
  );
  return (
    <Card title="Result" note={note} tools={tools} isStale={loaded.isStale}>
      {warnings.map((text) => (
        <p class="message">{text}</p>
      ))}
      {chart && (
        <Graph
          title="Values"
          note={`every ${duration(chart.step)}`}
          size="large"
          loaded={{ data: chart, isStale: false }}
        />
      )}
      {rows && <LastValues rows={rows} />}
      {reports.map(
        (stats, i) =>
          stats && (
            <details>
              <summary>
                What {reports.length > 1 ? `query ${letterOf(i)}` : "the query"} read in {seconds(stats.report.seconds)}
              </summary>
              <Report {...stats} />
            </details>
          ),
      )}
    </Card>
  );
}

function LastValues({ rows }: { rows: Row[] }) {
  if (!rows.length) return <p class="muted">No series has a value at the end of the range.</p>;
  const valuesOf = ({ samples }: Row) => {
    if (samples.length === 1) return samples[0][1];
    const last = samples
      .slice(-MAX_SAMPLES)
      .map(([time, value]) => <div>{`${value} at ${clock(time * 1000, true)}`}</div>);
    return [samples.length > MAX_SAMPLES && `${count(samples.length - MAX_SAMPLES)} earlier ones`, last];
  };
  return (
    <>
      <Table
        label="Last values"
        rows={rows.slice(0, MAX_ROWS)}
        columns={[
          ["Series", (row) => <code>{row.name}</code>],
          [`Value at ${clock(period.value.end * 1000, true)}`, valuesOf, "number"],
        ]}
      />
      {rows.length > MAX_ROWS && <p class="note">The table shows the first {MAX_ROWS} series. The CSV file has all.</p>}
    </>
  );
}
