import type { ComponentChildren } from "preact";
import { isBehind } from "../core/completeness";
import type { Overview } from "../core/responses";

interface Props {
  overview: Overview;
  /** One value for each step, or `null` where there is none. */
  values: (number | null)[];
  color: string;
  /** The height stands for at least this value, so that noise stays flat. */
  top?: number;
  /** The same figure for the whole range. */
  children: ComponentChildren;
}

/** A figure with a small graph of it. It leaves out incomplete steps, which would look like a drop. */
export function Sparkline({ overview, values, color, top = 0, children }: Props) {
  const { start, step } = overview;
  const completeTo = overview.completeTo ?? Infinity;
  const complete = values.filter((_, i) => start + (i + 1) * step <= completeTo);
  const most = Math.max(top, ...complete.map((value) => value ?? 0)) || 1;
  const points = complete.flatMap((value, i) =>
    value === null ? [] : { x: i + 0.5, y: (19 - (17 * value) / most).toFixed(1) },
  );
  const line = points.map(({ x, y }) => `${x},${y}`).join(" ");
  return (
    <div class="trend">
      <div class="sparkline wide-only" style={{ color }}>
        <svg viewBox={`0 0 ${values.length} 20`} preserveAspectRatio="none" aria-hidden="true">
          {points.length > 0 && <polygon points={`${points[0].x},20 ${line} ${points.at(-1)!.x},20`} />}
          <polyline points={line} />
        </svg>
        {isBehind(completeTo) && <i style={{ left: `${(100 * complete.length) / values.length}%` }} />}
      </div>
      <span>{children}</span>
    </div>
  );
}
