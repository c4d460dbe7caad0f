import { millis, perSecond } from "../core/format";
import { useLoad } from "../core/load";
import { settings } from "../core/status";
import { Graph } from "../graph/Graph";
import type { Mark } from "../graph/Overlay";
import { type Chart, type Line, extremes, loadChart } from "../graph/chart";
import { type Painter, cssColor } from "../graph/plot";
import { type Exemplar, toPoint } from "./exemplars";
import { buckets } from "./measures";
import type { Scope } from "./scope";

const MAX_AXIS_LABELS = 8;

interface Props {
  scope: Scope;
  exemplars: Exemplar[];
  marks?: Mark[];
}

export function Heatmap({ scope, exemplars, marks }: Props) {
  const query = buckets(scope.matchers, []);
  const loaded = useLoad(scope, async (signal) => toBands(await loadChart(query, { signal, regions: scope.regions })));
  const bounds = loaded.data?.lines.map(boundOf) ?? [];
  const stride = Math.ceil(bounds.length / MAX_AXIS_LABELS);
  const picture = loaded.data && {
    paint: painterOf(loaded.data),
    ticks: Array.from({ length: Math.max(2, bounds.length + 1) }, (_, i) => i),
    format: (tick: number) =>
      tick % stride === 0 && Number.isFinite(bounds[tick - 1]) ? millis(bounds[tick - 1]) : "",
  };
  const points = exemplars.map((exemplar) =>
    toPoint(exemplar, bounds.filter((bound) => bound < exemplar.durationMs).length + 0.5),
  );
  return (
    <Graph
      title="Latency heatmap"
      loaded={loaded}
      format={perSecond}
      queries={[query]}
      picture={picture}
      points={points}
      marks={marks}
    />
  );
}

const boundOf = ({ labels: { le } }: Line) => (le === "+Inf" ? Infinity : Number(le) * settings.names.unitMs);

/** Turns cumulative buckets into the requests between their bounds, and leaves out the empty ones at both ends. */
function toBands(chart: Chart): Chart {
  const sorted = chart.lines.toSorted((a, b) => boundOf(a) - boundOf(b));
  const below = sorted[0]?.values.map(() => 0);
  const bands = sorted.map((line, i) => ({
    ...line,
    name:
      boundOf(line) === Infinity && i > 0 ? `over ${millis(boundOf(sorted[i - 1]))}` : `up to ${millis(boundOf(line))}`,
    values: line.values.map((value, step) => {
      if (value === null) return null;
      const difference = value - below[step];
      below[step] = value;
      // What remains of equal buckets is a rounding error.
      return difference > value * 1e-9 ? difference : 0;
    }),
  }));
  const isUsed = (band: Line) => band.values.some(Boolean);
  return { ...chart, lines: bands.slice(bands.findIndex(isUsed), bands.findLastIndex(isUsed) + 1) };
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
