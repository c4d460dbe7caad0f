import { type Signal, signal } from "@preact/signals";
import { useEffect, useRef } from "preact/hooks";
import type uPlot from "uplot";
import { isUtc, zoomOut, zoomTo } from "../core/time";
import { type Drawing, createPlot, dataOf } from "./plot";

const darkMode = matchMedia("(prefers-color-scheme: dark)");
const isDark = signal(darkMode.matches);
darkMode.addEventListener("change", () => (isDark.value = darkMode.matches));

interface Props {
  title: string;
  drawing: Drawing;
  /** The step that the pointer or the keyboard has chosen. */
  cursor: Signal<number | undefined>;
}

export function Canvas({ title, drawing, cursor }: Props) {
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const current = useRef(drawing);
  current.current = drawing;

  const appearance = JSON.stringify([
    isDark.value,
    isUtc.value,
    drawing.lines.map((line) => [line.color, line.isEarlier]),
  ]);
  useEffect(() => {
    const parent = element.current!;
    const resize = new ResizeObserver(() =>
      plot.current!.setSize({ width: parent.clientWidth, height: parent.clientHeight }),
    );
    // Each plot is created in a task of its own, so that many graphs do not block the browser.
    const timer = setTimeout(() => {
      plot.current = createPlot(
        parent,
        () => current.current,
        (index) => (cursor.value = index),
      );
      resize.observe(parent);
    });
    return () => {
      clearTimeout(timer);
      resize.disconnect();
      plot.current?.destroy();
      plot.current = undefined;
    };
  }, [appearance]);
  useEffect(() => plot.current?.setData(dataOf(drawing)), [drawing.chart, drawing.ticks.join()]);

  function onKeyDown(event: KeyboardEvent) {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    const { start, end, step } = drawing.chart;
    const last = (end - start) / step;
    const index = cursor.value ?? last;
    const stride = event.shiftKey ? 10 : 1;
    const target = { ArrowLeft: index - stride, ArrowRight: index + stride, Home: 0, End: last }[event.key];
    const [time, reach] = [start + index * step, (end - start) / 4];
    if (target !== undefined) cursor.value = Math.max(0, Math.min(last, target));
    else if (event.key === "+") zoomTo(Math.max(start, time - reach), Math.min(end, time + reach));
    else if (event.key === "-") zoomOut();
    else if (event.key === "Escape") cursor.value = undefined;
    else return;
    event.preventDefault();
  }

  return (
    <div
      ref={element}
      class="graph-canvas"
      role="application"
      aria-label={`Graph of ${title}. Arrow keys read values, plus and minus zoom.`}
      tabIndex={0}
      onKeyDown={onKeyDown}
      onBlur={() => (cursor.value = undefined)}
    />
  );
}
