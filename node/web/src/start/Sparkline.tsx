import { isBehind } from "../core/completeness";
import type { Overview } from "./services";

/** Requests over time. The line leaves out incomplete steps, which would look like a drop. */
export function Sparkline({ overview, counts }: { overview: Overview; counts: number[] }) {
  const { start, step } = overview;
  const completeTo = overview.completeTo ?? Infinity;
  const complete = counts.filter((_, i) => start + (i + 1) * step <= completeTo);
  const most = Math.max(1, ...complete);
  const line = complete.map((value, i) => `${i + 0.5},${(19 - (17 * value) / most).toFixed(1)}`).join(" ");
  return (
    <div class="sparkline">
      <svg viewBox={`0 0 ${counts.length} 20`} preserveAspectRatio="none" aria-hidden="true">
        <polygon points={`0.5,20 ${line} ${complete.length - 0.5},20`} />
        <polyline points={line} />
      </svg>
      {isBehind(completeTo) && <i style={{ left: `${(100 * complete.length) / counts.length}%` }} />}
    </div>
  );
}
