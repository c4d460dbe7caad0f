// Draws lines and axes with uPlot. All that can be clicked or read lies above the canvas, as HTML.
import uPlot from "uplot";
import { type Format, day, timeOfDay } from "../core/format";
import { DAY, MINUTE, isUtc, zoomTo } from "../core/time";
import { type Chart, type Line, timesOf } from "./chart";
import { resolveColor } from "./colors";

/** Paints below the lines, in the pixels of the canvas. */
export type Painter = (plot: uPlot) => void;

export interface Drawing {
  chart: Chart;
  /** The lines to draw, each with its colour. */
  lines: Line[];
  ticks: number[];
  format: Format;
  paint?: Painter;
}

/** The space around the plot, in pixels. */
export const MARGIN = { top: 10, right: 18, bottom: 24, left: 54 };
const MIN_DRAG_PIXELS = 6;

/** Creates a plot that reads `current()` whenever it is drawn. It must be created anew if the set of lines changes. */
export function createPlot(parent: HTMLElement, current: () => Drawing, onCursor: (index?: number) => void): uPlot {
  const { lines } = current();
  const axis = {
    stroke: resolveColor("var(--muted)"),
    font: "11px system-ui, sans-serif",
    ticks: { show: false },
    gap: 5,
  };
  const options: uPlot.Options = {
    width: parent.clientWidth,
    height: parent.clientHeight,
    ms: 1,
    padding: [MARGIN.top, MARGIN.right, 0, 0],
    legend: { show: false },
    tzDate: (ms) => new Date(ms + (isUtc.value ? new Date(ms).getTimezoneOffset() * MINUTE : 0)),
    cursor: { y: false, points: { show: false }, drag: { setScale: false, dist: MIN_DRAG_PIXELS } },
    scales: { y: { range: () => [current().ticks[0], current().ticks.at(-1)!] } },
    axes: [
      {
        ...axis,
        size: MARGIN.bottom,
        space: 64,
        grid: { show: false },
        values: (_, times, _axis, _space, step) => times.map((time) => timeLabel(time, step)),
      },
      {
        ...axis,
        size: MARGIN.left,
        grid: { stroke: resolveColor("var(--grid)"), width: 1 },
        splits: () => current().ticks,
        values: (_, ticks) => ticks.map((tick) => current().format(tick)),
      },
    ],
    series: [{}, ...lines.flatMap((line) => seriesOf(line, lines.filter((line) => !line.isEarlier).length === 1))],
    hooks: {
      drawAxes: [(plot) => current().paint?.(plot)],
      setCursor: [(plot) => onCursor(plot.cursor.idx ?? undefined)],
      setSelect: [zoomToSelection],
    },
  };
  return new uPlot(options, dataOf(current()), parent);
}

/** Each line is two series: the complete part, and the dashed rest. */
export function dataOf({ chart, lines }: Drawing): uPlot.AlignedData {
  const times = timesOf(chart);
  const parts = lines.flatMap(({ values, completeTo }) => [
    values.map((value, i) => (times[i] <= completeTo ? value : null)),
    values.map((value, i) => (completeTo < chart.end && times[i] + chart.step > completeTo ? value : null)),
  ]);
  return [times, ...parts];
}

/** Round numbers for the axis, from at most `low` to at least `high`. */
export function roundTicks(low: number, high: number): number[] {
  const rough = (high - low || 1) / 4;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = [1, 2, 5, 10].map((factor) => factor * power).find((step) => step >= rough)!;
  const first = Math.floor(low / step);
  const length = Math.max(2, Math.ceil(high / step) - first + 1);
  return Array.from({ length }, (_, i) => Number(((first + i) * step).toPrecision(12)));
}

function seriesOf({ color, isEarlier }: Line, isAlone: boolean): uPlot.Series[] {
  const stroke = resolveColor(color!);
  const dash = [4, 4].map((length) => length * devicePixelRatio);
  const common = { stroke, width: 1.5, points: { show: false, size: 4, fill: stroke, filter: lonePoints } };
  const complete = isEarlier
    ? { ...common, width: 1, dash, alpha: 0.65 }
    : { ...common, fill: isAlone ? `color-mix(in srgb, ${stroke} 9%, transparent)` : undefined };
  return [complete, { ...common, dash, points: { show: false } }];
}

/** A value between two gaps has no line, so it is drawn as a dot. */
function lonePoints(plot: uPlot, series: number): number[] {
  const values = plot.data[series] as (number | null)[];
  return values.flatMap((value, i) => (value !== null && values[i - 1] == null && values[i + 1] == null ? [i] : []));
}

function timeLabel(time: number, step: number): string {
  return step >= DAY || timeOfDay(time, true) === "00:00:00" ? day(time) : timeOfDay(time, step < MINUTE);
}

function zoomToSelection(plot: uPlot) {
  const { left, width } = plot.select;
  plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
  if (width >= MIN_DRAG_PIXELS) zoomTo(plot.posToVal(left, "x"), plot.posToVal(left + width, "x"));
}
