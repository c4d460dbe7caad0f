import { api } from "../core/api";
import { millis, perSecond } from "../core/format";
import { useLoad } from "../core/load";
import { selector } from "../core/promql";
import type { Heatmap as Counts } from "../core/responses";
import { Graph } from "../graph/Graph";
import type { Mark } from "../graph/Overlay";
import { type Chart, type Line, extremes, loadLines } from "../graph/chart";
import { resolveColor } from "../graph/colors";
import type { Painter } from "../graph/plot";
import { type Exemplar, toPoint } from "./exemplars";
import { buckets } from "./measures";
import type { Scope } from "./scope";

const COLOR = "var(--series-0)";
const MAX_AXIS_LABELS = 7;
const SCALE_STEPS = 8;
/** The table and the cursor add up the rows of the picture to so many bands. */
const MAX_BANDS = 12;

interface Props {
  scope: Scope;
  exemplars: Exemplar[];
  marks?: Mark[];
}

export function Heatmap({ scope, exemplars, marks }: Props) {
  const loaded = useLoad(scope, (signal) => loadRows(scope, signal));
  const rows = loaded.data;
  const lines = rows?.lines ?? [];
  const labels = new Map(roundLatencies(lines).map((ms) => [heightOf(ms, lines), millis(ms)]));
  const picture = rows && {
    paint: painterOf(rows),
    ticks: [...new Set([0, ...labels.keys(), Math.max(1, lines.length)])],
    format: (tick: number) => labels.get(tick) ?? "",
    legend: <Scale most={extremes(lines)[1]} />,
  };
  const points = exemplars.map((exemplar) => toPoint(exemplar, heightOf(exemplar.durationMs, lines)));
  return (
    <Graph
      title="Latency heatmap"
      loaded={{ ...loaded, data: rows && { ...rows, lines: toBands(rows.lines) } }}
      format={perSecond}
      queries={[buckets(scope.matchers, [])]}
      picture={picture}
      points={points}
      marks={marks}
    />
  );
}

function Scale({ most }: { most: number }) {
  return (
    <div class="heatmap-scale note">
      {most > 0 && (
        <>
          Requests in a cell: 0
          <span aria-hidden="true">
            {Array.from({ length: SCALE_STEPS }, (_, i) => (
              <i style={{ background: COLOR, opacity: opacityOf(i / (SCALE_STEPS - 1)) }} />
            ))}
          </span>
          <span class="unseen">to</span> {perSecond(most)}
        </>
      )}
    </div>
  );
}

const opacityOf = (share: number) => 0.06 + 0.94 * Math.sqrt(share);

/** The position of a latency on the axis, on which each row has the height 1. */
function heightOf(ms: number, rows: Line[]): number {
  const shareBelow = ({ labels }: Line) => (ms - Number(labels.from)) / (Number(labels.to) - Number(labels.from)) || 0;
  return rows.reduce((sum, row) => sum + Math.max(0, Math.min(1, shareBelow(row))), 0);
}

/** The latencies that label the axis, such as 10, 30 and 100 ms. */
function roundLatencies(rows: Line[]): number[] {
  if (!rows.length) return [];
  const [low, high] = [Number(rows[0].labels.from) || Number(rows[0].labels.to), Number(rows.at(-1)!.labels.to)];
  const powers = Array.from({ length: 12 }, (_, i) => 10 ** (i - 3));
  const choices = [[1, 1.5, 2, 3, 5, 7], [1, 2, 5], [1, 3], [1]].map((factors) =>
    powers.flatMap((power) => factors.map((factor) => factor * power)).filter((ms) => ms >= low && ms <= high),
  );
  const fitting = choices.find(({ length }) => length <= MAX_AXIS_LABELS) ?? choices.at(-1)!;
  return fitting.length > 1 ? fitting : [low, high];
}

/** One line for each fine bucket, with its requests per second. Its bounds are the labels `from` and `to`. */
function loadRows({ matchers, regions }: Scope, signal: AbortSignal): Promise<Chart> {
  return loadLines(
    async (times) => {
      const answer = await api<Counts>("heatmap", { ...times, match: selector("", matchers) }, { signal });
      const [{ boundsMs, counts }, start, step] = [answer.data, Number(times.start), Number(times.step)];
      const result = counts.map((row, i) => ({
        metric: { from: String(boundsMs[i]), to: String(boundsMs[i + 1]) },
        values: row.map((count, at): [number, string] => [start + (at + 1) * step, String(count / step)]),
      }));
      return { ...answer, data: { result } };
    },
    { regions },
  );
}

function toBands(rows: Line[]): Line[] {
  const height = Math.ceil(rows.length / MAX_BANDS) || 1;
  return Array.from({ length: Math.ceil(rows.length / height) }, (_, band) => {
    const own = rows.slice(band * height, (band + 1) * height);
    const sum = (step: number) => own.reduce((sum, { values }) => sum + (values[step] ?? 0), 0);
    return {
      ...own[0],
      name: `${millis(Number(own[0].labels.from))} to ${millis(Number(own.at(-1)!.labels.to))}`,
      values: own[0].values.map((value, step) => (value === null ? null : sum(step))),
    };
  });
}

function painterOf({ lines }: Chart): Painter {
  return ({ ctx, bbox }) => {
    const [, most] = extremes(lines);
    ctx.save();
    ctx.fillStyle = resolveColor(COLOR);
    lines.forEach(({ values }, row) => {
      const x = (step: number) => Math.round(bbox.left + (bbox.width * step) / (values.length - 1));
      const y = (row: number) => Math.round(bbox.top + bbox.height * (1 - row / lines.length));
      values.forEach((value, step) => {
        if (!value || step === 0) return;
        ctx.globalAlpha = opacityOf(value / most);
        ctx.fillRect(x(step - 1), y(row + 1), x(step) - x(step - 1), y(row) - y(row + 1));
      });
    });
    ctx.restore();
  };
}
