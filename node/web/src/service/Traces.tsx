import { useEffect, useRef } from "preact/hooks";
import { clock, millis } from "../core/format";
import type { Loaded } from "../core/load";
import { settings } from "../core/status";
import { hrefWith, parameters } from "../core/url";
import { Card, Problem } from "../ui/Card";
import { Copyable } from "../ui/Copy";
import { type Exemplar, traceHref } from "./exemplars";

const MAX_ROWS = 6;

export function Traces({ loaded: { data, error, isStale } }: { loaded: Loaded<Exemplar[]> }) {
  const failed = data?.filter(({ isFailed }) => isFailed) ?? [];
  const others = data?.filter(({ isFailed }) => !isFailed) ?? [];
  const rows = [...failed.slice(0, Math.max(MAX_ROWS / 2, MAX_ROWS - others.length)), ...others].slice(0, MAX_ROWS);
  const { trace } = parameters.value;
  return (
    <Card title="Traces" note="failed and slowest" isStale={isStale}>
      <Problem error={error} />
      {data?.length === 0 && <p class="muted">There are no example traces in this range.</p>}
      <ul class="rows exemplars">
        {rows.map((exemplar) => (
          <li key={exemplar.trace + exemplar.span}>
            <TraceLink exemplar={exemplar} />
          </li>
        ))}
      </ul>
      {trace && <TraceId trace={trace} />}
    </Card>
  );
}

function TraceLink({ exemplar }: { exemplar: Exemplar }) {
  const { time, durationMs, isFailed, labels, trace } = exemplar;
  const href = traceHref(exemplar);
  return (
    <a href={href ?? hrefWith({ trace })} target={href && "_blank"} rel="noreferrer" title={`Trace ${trace}`}>
      <b class="number">{millis(durationMs)}</b> <span class="clip">{labels[settings.names.spanName]}</span>{" "}
      {isFailed && <span class="badge bad">failed</span>} <span class="note clip wide-only">{labels.region}</span>{" "}
      <time class="note">{clock(time, true)}</time>
    </a>
  );
}

/** Stands in for the trace where no viewer is configured. */
function TraceId({ trace }: { trace: string }) {
  const element = useRef<HTMLDivElement>(null);
  useEffect(() => element.current!.querySelector("button")!.focus(), [trace]);
  return (
    <div ref={element}>
      <Copyable text={trace} label="the id of the trace" />
      <p class="note">
        This is the id of the trace. To open traces with one click, set <code>web_ui.trace_url</code> in the
        configuration.
      </p>
    </div>
  );
}
