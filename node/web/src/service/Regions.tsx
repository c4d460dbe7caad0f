import { isBehind } from "../core/completeness";
import { useLoad } from "../core/load";
import { equal } from "../core/promql";
import type { ChangeKind } from "../core/responses";
import { parameters, update } from "../core/url";
import { Graph } from "../graph/Graph";
import { type Chart, extremes, loadChart, mergeCharts } from "../graph/chart";
import { Card } from "../ui/Card";
import { MEASURES } from "./measures";
import type { Scope } from "./scope";

type Kind = keyof typeof MEASURES;

interface Props {
  scope: Scope;
  offset?: number;
  /** What is compared unless the URL names something else. */
  suggested?: ChangeKind;
}

/** The regions side by side, on one scale. */
export function Regions({ scope, offset, suggested = "slow" }: Props) {
  const kinds = Object.keys(MEASURES) as Kind[];
  const kind =
    kinds.find((kind) => kind === parameters.value.compare) ?? (suggested === "stopped" ? "traffic" : suggested);
  const loaded = useLoad([scope, offset, kind], async (signal) => {
    const measure = MEASURES[kind];
    const query = measure.query(scope.matchers, ["region"]);
    const charts = (offset ? [0, offset] : [0]).map((offset) =>
      loadChart(query, { signal, offset, name: () => measure.line }),
    );
    return { measure, chart: mergeCharts(await Promise.all(charts)) };
  });
  const { measure = MEASURES[kind], chart } = loaded.data ?? {};
  const top = Math.max(measure.top, extremes(chart?.lines ?? [])[1]);

  function chartOf(all: Chart, region: string): Chart {
    const lines = all.lines
      .filter(({ labels }) => labels.region === region)
      .map((line) => ({ ...line, color: measure.color }));
    const completeTo = lines.find((line) => !line.isEarlier)?.completeTo ?? all.missingFrom;
    return {
      ...all,
      lines,
      missingFrom: completeTo !== undefined && isBehind(completeTo) && completeTo < all.end ? completeTo : undefined,
    };
  }

  const tools = kinds.map((name) => (
    <button class="quiet" aria-pressed={name === kind} onClick={() => update({ compare: name })}>
      {MEASURES[name].title}
    </button>
  ));
  return (
    <Card title="Regions" note="on one scale" tools={tools}>
      <div class="graphs">
        {scope.regions.map((region) => (
          <Graph
            key={region}
            title={region}
            note={measure.line}
            size="small"
            loaded={{ ...loaded, data: chart && chartOf(chart, region) }}
            format={measure.format}
            top={top}
            queries={[measure.query([...scope.matchers, ...equal({ region })], [])]}
          />
        ))}
      </div>
    </Card>
  );
}
