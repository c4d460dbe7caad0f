import { millis, perSecond, percent } from "../core/format";
import type { ComparedFigures, Figures } from "./comparison";

const FORMATS = { rate: perSecond, failed: percent, mean: millis, p95: millis };
/** A figure is marked if it has grown by this factor, or if a rate has fallen by it. */
const MARKED_FACTOR = 2;
const MIN_MARKED_FAILURES = 0.01;

/** One figure of an operation: "4 ms → 310 ms", or only its value if nothing has changed in the service. */
export function Figure({ name, of: { before, after } }: { name: keyof Figures; of: ComparedFigures }) {
  const text = FORMATS[name](after[name]);
  if (!before) return <>{text}</>;
  return (
    <span class="figure">
      <span class="muted">
        {before.rate ? FORMATS[name](before[name]) : "none"} <span aria-hidden="true">→</span>
        <span class="unseen">before, and after </span>
      </span>
      {isMarked(name, before[name], after[name]) ? (
        <b class={name === "failed" ? "bad" : "warn"}>{text}</b>
      ) : (
        <span>{text}</span>
      )}
    </span>
  );
}

function isMarked(name: keyof Figures, before: number, after: number): boolean {
  if (name === "failed" && after < MIN_MARKED_FAILURES) return false;
  return after > MARKED_FACTOR * before || (name === "rate" && before > MARKED_FACTOR * after);
}
