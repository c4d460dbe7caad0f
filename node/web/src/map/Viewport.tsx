import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

const ZOOM_STEP = 1.25;
const [MIN_ZOOM, MAX_ZOOM] = [0.1, 2];
/** A drawing shrinks to fit the width only as long as its text stays legible. */
const MIN_LEGIBLE_ZOOM = 0.72;
/** Until the user zooms, the first of these that exists is scrolled to the middle. */
const LANDMARKS = ["[aria-current=true]", ".root", ".map-node"];

interface Props {
  /** When it changes, the zoom is reset. */
  subject: string;
  width: number;
  height: number;
  legend: ComponentChildren;
  children: ComponentChildren;
}

/** Shows a drawing that can be zoomed, scrolled, and dragged with the mouse. */
export function Viewport({ subject, width, height, legend, children }: Props) {
  const element = useRef<HTMLDivElement>(null);
  const [room, setRoom] = useState(width);
  const [chosen, setChosen] = useState<number>();
  const zoom = chosen ?? Math.max(MIN_LEGIBLE_ZOOM, Math.min(1, room / width));

  useLayoutEffect(() => {
    const measure = () => setRoom(element.current!.clientWidth - 1);
    const observer = new ResizeObserver(measure);
    measure();
    observer.observe(element.current!.parentElement!);
    return () => observer.disconnect();
  }, []);

  const previousZoom = useRef(zoom);
  useLayoutEffect(() => {
    const { scrollLeft, scrollTop, clientWidth, clientHeight } = element.current!;
    const keepMiddle = (start: number, length: number) =>
      ((start + length / 2) * zoom) / previousZoom.current - length / 2;
    element.current!.scrollTo(keepMiddle(scrollLeft, clientWidth), keepMiddle(scrollTop, clientHeight));
    previousZoom.current = zoom;
  }, [zoom]);

  useLayoutEffect(() => setChosen(undefined), [subject]);
  useLayoutEffect(() => {
    const viewport = element.current!;
    const target = LANDMARKS.map((selector) => viewport.querySelector(selector)).find(Boolean);
    if (!target || chosen !== undefined) return;
    const [outer, inner] = [viewport.getBoundingClientRect(), target.getBoundingClientRect()];
    viewport.scrollBy(
      inner.x - outer.x + (inner.width - outer.width) / 2,
      inner.y - outer.y + (inner.height - outer.height) / 2,
    );
  }, [subject, room, chosen]);

  const zoomBy = (factor: number) => setChosen(Math.max(MIN_ZOOM, Math.min(MAX_ZOOM, zoom * factor)));

  const fit = () => setChosen(Math.min(1, room / width, element.current!.clientHeight / height));

  function onKeyDown({ key, ctrlKey, metaKey }: KeyboardEvent) {
    if (!ctrlKey && !metaKey && (key === "+" || key === "-")) zoomBy(key === "+" ? ZOOM_STEP : 1 / ZOOM_STEP);
  }
  function onMouseMove({ buttons, movementX, movementY }: MouseEvent) {
    if (buttons === 1) element.current!.scrollBy(-movementX, -movementY);
  }

  return (
    <div>
      <div
        ref={element}
        class="map-viewport"
        role="group"
        aria-label="Map. Arrow keys move between its nodes, plus and minus zoom. The table below lists the same calls."
        tabIndex={0}
        onKeyDown={onKeyDown}
      >
        <div
          class="map-drawing"
          style={{ width: `${width}px`, height: `${height}px`, zoom: String(zoom) }}
          onMouseMove={onMouseMove}
        >
          {children}
        </div>
      </div>
      <div class="map-foot">
        {legend}
        <div class="tools">
          <button aria-label="Zoom out of the map" onClick={() => zoomBy(1 / ZOOM_STEP)}>
            −
          </button>
          <button aria-label="Zoom into the map" onClick={() => zoomBy(ZOOM_STEP)}>
            +
          </button>
          <button onClick={fit}>Fit</button>
        </div>
      </div>
    </div>
  );
}
