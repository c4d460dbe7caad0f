import { useRef, useState } from "preact/hooks";
import { clock, dateTime } from "../core/format";
import { now } from "../core/status";
import { from, isUtc, parseTime, range, to, toIso, zoomOut } from "../core/time";
import { update } from "../core/url";

const PRESETS: Record<string, string> = {
  "now-5m": "Last 5 minutes",
  "now-15m": "Last 15 minutes",
  "now-1h": "Last hour",
  "now-3h": "Last 3 hours",
  "now-6h": "Last 6 hours",
  "now-1d": "Last 24 hours",
  "now-7d": "Last 7 days",
  "now-30d": "Last 30 days",
};

export function RangePicker() {
  const popover = useRef<HTMLDivElement>(null);
  const [problem, setProblem] = useState("");

  function choose(from: string, to?: string) {
    update({ from, to });
    setProblem("");
    popover.current!.hidePopover();
  }

  function submit(event: SubmitEvent) {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    const texts = ["from", "to"].map((name) => String(form.get(name)).trim());
    const [start, end] = texts.map(parseTime);
    if (start === undefined || end === undefined) return setProblem(`Write times as now-3h or ${dateTime(now.value)}.`);
    if (start >= Math.min(end, now.value)) return setProblem("The start must be in the past, and before the end.");
    const lasting = (text: string, time: number) => (text.startsWith("now") ? text : toIso(time));
    choose(lasting(texts[0], start), lasting(texts[1], end));
  }

  return (
    <>
      <button popovertarget="range-picker" class="range">
        <span class="unseen">Time range: </span>
        <span class="clip">
          {caption()}
          {isUtc.value && " UTC"}
        </span>
      </button>
      <button aria-label="Zoom out" title="Zoom out" onClick={zoomOut}>
        <svg viewBox="0 0 24 24" aria-hidden="true">
          <path d="M3 10a7 7 0 1 0 14 0a7 7 0 1 0-14 0M7 10h6M15 15l6 6" />
        </svg>
      </button>
      <div id="range-picker" popover="auto" ref={popover}>
        <div class="presets">
          {Object.entries(PRESETS).map(([value, text]) => (
            <button
              class="quiet"
              aria-pressed={value === from.value && to.value === "now"}
              onClick={() => choose(value)}
            >
              {text}
            </button>
          ))}
        </div>
        <form onSubmit={submit} key={[from.value, to.value, isUtc.value].join()}>
          <label>
            From <input name="from" defaultValue={editable(from.value)} autocomplete="off" />
          </label>
          <label>
            To <input name="to" defaultValue={editable(to.value)} autocomplete="off" />
          </label>
          {problem && (
            <p class="bad" role="alert">
              {problem}
            </p>
          )}
          <button class="primary">Apply</button>
        </form>
        <label>
          <input
            type="checkbox"
            checked={isUtc.value}
            onChange={() => update({ tz: isUtc.value ? undefined : "utc" })}
          />{" "}
          Times in UTC
        </label>
      </div>
    </>
  );
}

function caption(): string {
  if (to.value === "now" && from.value.startsWith("now-") && parseTime(from.value))
    return PRESETS[from.value] ?? `Last ${from.value.slice(4)}`;
  return `${clock(range.value.start)} – ${to.value === "now" ? "now" : clock(range.value.end)}`;
}

function editable(text: string): string {
  const time = parseTime(text);
  return time === undefined || text.startsWith("now") ? text : dateTime(time);
}
