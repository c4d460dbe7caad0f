import { type Signal, signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { type Format, clock } from "../core/format";
import { Swatch } from "./Legend";
import { positionOf } from "./Overlay";
import type { Chart, Line } from "./chart";

const MAX_ROWS = 12;

/** The time at the cursor of any graph. All graphs mark it. */
const sharedTime = signal<number>();

interface Props {
  chart: Chart;
  lines: Line[];
  format: Format;
  cursor: Signal<number | undefined>;
  isSorted: boolean;
}

export function Cursor({ chart, lines, format, cursor, isSorted }: Props) {
  const index = cursor.value;
  const time = index === undefined ? undefined : chart.start + index * chart.step;
  useEffect(() => {
    if (time === undefined) return;
    sharedTime.value = time;
    return () => void (sharedTime.peek() === time && (sharedTime.value = undefined));
  }, [time]);

  const valueOf = (line?: Line) => line?.values[index!] ?? null;
  const rows = lines.filter((line) => !line.isEarlier && valueOf(line) !== null && (isSorted || valueOf(line)));
  if (isSorted) rows.sort((a, b) => valueOf(b)! - valueOf(a)!);

  return (
    <div aria-live="polite">
      {sharedTime.value !== undefined && (
        <div class="graph-cursor" style={{ left: positionOf(chart, sharedTime.value) }} />
      )}
      {time !== undefined && (
        <div class={`graph-tip ${time > (chart.start + chart.end) / 2 ? "left" : "right"}`}>
          <strong>{clock(time, true)}</strong>
          {time > (chart.missingFrom ?? Infinity) && <span class="warn"> data is missing</span>}
          {rows.slice(0, MAX_ROWS).map((line) => {
            const earlier = valueOf(lines.find((other) => other.isEarlier && other.name === line.name));
            return (
              <div>
                {isSorted && <Swatch line={line} />}
                <span class="clip">{line.name}</span>
                <b>{format(valueOf(line)!)}</b>
                {earlier !== null && <span class="muted">before {format(earlier)}</span>}
                {time > line.completeTo && <span class="muted">incomplete</span>}
              </div>
            );
          })}
        </div>
      )}
    </div>
  );
}
