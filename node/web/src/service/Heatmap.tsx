import { api } from "../core/api";
import { millis, perSecond } from "../core/format";
import { useLoad } from "../core/load";
import { selector } from "../core/promql";
import { Graph } from "../graph/Graph";
import type { Mark } from "../graph/Overlay";
import { type Chart, type Line, extremes, loadLines } from "../graph/chart";
import { type Painter, cssColor } from "../graph/plot";
import { type Exemplar, toPoint } from "./exemplars";
import { buckets } from "./measures";
import type { Scope } from "./scope";

const MAX_AXIS_LABELS = 8;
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
  const bounds = rows?.lines.map(({ labels }) => Number(labels.to)) ?? [];
  const stride = Math.ceil(bounds.length / MAX_AXIS_LABELS);
  const picture = rows && {
    paint: painterOf(rows),
    ticks: Array.from({ length: Math.max(2, bounds.length + 1) }, (_, i) => i),
    format: (tick: number) => (tick > 0 && tick % stride === 0 ? millis(bounds[tick - 1]) : ""),
  };
  const points = exemplars.map((exemplar) =>
    toPoint(exemplar, bounds.filter((bound) => bound < exemplar.durationMs).length + 0.5),
  );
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

/** One line for each fine bucket, with its requests per second. Its bounds are the labels `from` and `to`. */
function loadRows({ matchers, regions }: Scope, signal: AbortSignal): Promise<Chart> {
  type Counts = { boundsMs: number[]; counts: number[][] };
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
    ctx.fillStyle = cssColor("--series-0");
    lines.forEach(({ values }, row) => {
      const x = (step: number) => Math.round(bbox.left + (bbox.width * step) / (values.length - 1));
      const y = (row: number) => Math.round(bbox.top + bbox.height * (1 - row / lines.length));
      values.forEach((value, step) => {
        if (!value || step === 0) return;
        ctx.globalAlpha = 0.06 + 0.94 * Math.sqrt(value / most);
        ctx.fillRect(x(step - 1), y(row + 1), x(step) - x(step - 1), y(row) - y(row + 1));
      });
    });
    ctx.restore();
  };
}
