import { useSignal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { type Format, compact } from "../core/format";
import type { Loaded } from "../core/load";
import { viewTenant } from "../core/tenant";
import { queryHref } from "../core/url";
import { Problem } from "../ui/Card";
import { Canvas } from "./Canvas";
import { Cursor } from "./Cursor";
import { GraphTable } from "./GraphTable";
import { Legend } from "./Legend";
import { type Mark, Overlay, type Point } from "./Overlay";
import { type Chart, type Line, extremes } from "./chart";
import { colorAt } from "./colors";
import { MARGIN, type Painter, roundTicks } from "./plot";
import "uplot/dist/uPlot.min.css";
import "./graph.css";

export interface GraphProps {
  title: string;
  loaded: Loaded<Chart>;
  format?: Format;
  /** The queries that the link "Query" opens. */
  queries?: string[];
  /** Stands beside the title. */
  note?: ComponentChildren;
  points?: Point[];
  marks?: Mark[];
  /** The axis reaches at least this value. */
  top?: number;
  size?: "small" | "large";
  /** Replaces the lines and their axis by a picture. The lines remain in the table and at the cursor. */
  picture?: { paint: Painter; ticks: number[]; format: Format; legend: ComponentChildren };
}

const MAX_LINES = 40;

export function Graph({
  title,
  loaded,
  format = compact,
  queries,
  note,
  points,
  marks,
  top = 0,
  size,
  picture,
}: GraphProps) {
  const [showsTable, setShowsTable] = useState(false);
  const [only, setOnly] = useState<string>();
  const cursor = useSignal<number | undefined>(undefined);

  const chart = loaded.data;
  const all = withColors(chart?.lines.slice(0, MAX_LINES) ?? []);
  const chosen = all.filter((line) => line.name === only);
  const lines = chosen.length ? chosen : all;
  const [low, high] = extremes(lines);
  const ticks = picture?.ticks ?? roundTicks(low, Math.max(high, top));
  const inset = `${MARGIN.top}px ${MARGIN.right}px ${MARGIN.bottom}px ${MARGIN.left}px`;

  return (
    <div class={`graph ${size ?? ""}`} role="group" aria-label={title} aria-busy={loaded.isStale}>
      <div class="graph-head">
        <strong>{title}</strong>
        <span class="note">{note}</span>
        <button
          class="quiet"
          aria-pressed={showsTable}
          aria-label={`Table of ${title}`}
          onClick={() => setShowsTable(!showsTable)}
        >
          Table
        </button>
        {queries && (
          <a class="button quiet" href={queryHref(queries, viewTenant.value)} aria-label={`Query of ${title}`}>
            Query
          </a>
        )}
      </div>
      <Problem error={loaded.error} />
      <div class="graph-body">
        {chart && showsTable && <GraphTable title={title} chart={chart} lines={lines} format={format} />}
        {chart && !showsTable && (
          <>
            <Canvas
              title={title}
              cursor={cursor}
              drawing={{ chart, lines, ticks, format, ...(picture && { ...picture, lines: [] }) }}
            />
            <div class="graph-area" style={{ inset }}>
              {!all.length && <p class="graph-empty">No data in this range</p>}
              <Overlay chart={chart} ticks={ticks} points={points} marks={marks} />
              <Cursor chart={chart} lines={lines} format={format} cursor={cursor} isSorted={!picture} />
            </div>
          </>
        )}
      </div>
      {picture?.legend ?? <Legend lines={all} only={chosen[0]?.name} onChoose={setOnly} />}
      {chart && !picture && chart.lines.length > MAX_LINES && (
        <p class="note">
          The graph shows the first {MAX_LINES} of {chart.lines.length} series. Aggregate them to see all.
        </p>
      )}
    </div>
  );
}

function withColors(lines: Line[]): Line[] {
  const names = [...new Set(lines.map((line) => line.name))];
  return lines.map((line) => ({ ...line, color: line.color ?? colorAt(names.indexOf(line.name)) }));
}
