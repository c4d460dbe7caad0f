import type { Range } from "../core/time";
import type { Chart } from "./chart";

/** An exemplar. */
export interface Point {
  time: number;
  /** A point without a value, or above the axis, lies at the upper edge. */
  value?: number;
  isFailed: boolean;
  text: string;
  href?: string;
  /** Called for a click on a point without a link. */
  onClick?: () => void;
}

/** A vertical line, such as the beginning of a version. */
export interface Mark {
  time: number;
  text: string;
  /** Its text stands lower, since an incident often begins with a version. */
  isOfIncident?: boolean;
}

const share = (value: number, low: number, high: number) =>
  `${100 * Math.max(0, Math.min(1, (value - low) / (high - low)))}%`;
export const positionOf = ({ start, end }: Range, time: number) => share(time, start, end);

interface Props {
  chart: Chart;
  ticks: number[];
  points?: Point[];
  marks?: Mark[];
}

export function Overlay({ chart, ticks, points = [], marks = [] }: Props) {
  const isInside = ({ time }: { time: number }) => time >= chart.start && time <= chart.end + chart.step;
  const top = ticks.at(-1)!;
  return (
    <>
      {chart.missingFrom !== undefined && (
        <div class="graph-missing" style={{ left: positionOf(chart, chart.missingFrom) }}>
          <span class="unseen">Data is missing at the end of this graph.</span>
        </div>
      )}
      {marks.filter(isInside).map(({ time, text, isOfIncident }) => (
        <div class={`graph-mark ${isOfIncident ? "of-incident" : ""}`} style={{ left: positionOf(chart, time) }}>
          <span class="clip">{text}</span>
        </div>
      ))}
      {/* The keyboard and screen readers reach exemplars through their list. */}
      <div aria-hidden="true">
        {points.filter(isInside).map(({ time, value = top, isFailed, text, href, onClick }) => (
          <a
            key={text}
            class={`graph-point ${isFailed ? "failed" : ""} ${value > top ? "above" : ""}`}
            style={{ left: positionOf(chart, time), bottom: share(value, ticks[0], top) }}
            title={text}
            href={href}
            target="_blank"
            rel="noreferrer"
            tabIndex={-1}
            onClick={onClick}
          />
        ))}
      </div>
    </>
  );
}
