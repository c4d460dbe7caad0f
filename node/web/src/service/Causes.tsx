import { type Labels, api } from "../core/api";
import { clock, count, millis, percent } from "../core/format";
import { type Loaded, useLoad } from "../core/load";
import { regionMatch } from "../core/promql";
import { settings } from "../core/status";
import { period } from "../core/time";
import { describeOffset } from "../start/services";
import { Card, Problem } from "../ui/Card";
import { filterHref, filters, labelTitle, valueTitle } from "./scope";

interface Cause {
  kind: "failures" | "slow" | "traffic";
  start: number;
  end: number;
  earlierStart: number;
  earlierEnd: number;
  slowerThanMs?: number;
  labels: Labels;
  implied: Labels;
  outcome: Labels;
  share: number;
  count: number;
  requests: number;
  earlierCount: number;
  earlierRequests: number;
  isEstimated: boolean;
}

interface Explanation {
  offset: number | null;
  requests: number;
  causes: Cause[];
}

export function useCauses(service: string) {
  return useLoad(
    service,
    async (signal) =>
      (await api<Explanation>("causes", { service, ...period.value, match: regionMatch() }, { signal })).data,
  );
}

export function Causes({ loaded: { data, error, isStale } }: { loaded: Loaded<Explanation> }) {
  const hasCauses = Boolean(data?.causes.length);
  return (
    <Card
      title="What explains the change"
      note={hasCauses && "Click a row to filter the graphs and traces."}
      isStale={isStale}
    >
      <Problem error={error} />
      {!data && !error && <p class="muted">Comparing with the time before…</p>}
      {data && !hasCauses && (
        <p class="muted">
          {data.requests
            ? `Failures, latency and traffic do not differ from ${describeOffset(data.offset)}.`
            : "The service has no spans in this range."}
        </p>
      )}
      <ul class="rows">
        {data?.causes.map((cause) => (
          <li key={cause.kind + filterHref(cause.labels)}>
            <CauseLink cause={cause} />
          </li>
        ))}
      </ul>
    </Card>
  );
}

function CauseLink({ cause }: { cause: Cause }) {
  const chosen = Object.entries(filters());
  const isChosen =
    chosen.length > 0 &&
    chosen.length === Object.keys(cause.labels).length &&
    chosen.every(([name, value]) => cause.labels[name] === value);
  const outcome = Object.entries(cause.outcome).map(([name, value]) => `${labelTitle(name)} ${valueTitle(value)}`);
  const periods = `${clock(cause.start)}–${clock(cause.end)}, compared with ${clock(cause.earlierStart)}–${clock(cause.earlierEnd)}`;
  return (
    <a class="cause row-link" href={filterHref(cause.labels)} aria-current={isChosen}>
      <strong class={cause.kind === "failures" ? "bad" : "warn"}>{percent(Math.round(cause.share * 100) / 100)}</strong>{" "}
      <div>
        of the {describeKind(cause)}: <Place labels={{ ...cause.labels, ...cause.implied }} />
        {outcome.length > 0 && `, with ${outcome.join(", ")}`}
        <div class="note">
          {describeCounts(cause)} · {periods}
        </div>
      </div>
    </a>
  );
}

function describeKind(cause: Cause): string {
  if (cause.kind === "failures") return "additional failures";
  if (cause.kind === "slow") return `additional requests over ${millis(cause.slowerThanMs!)}`;
  const isMore =
    cause.requests / (cause.end - cause.start) > cause.earlierRequests / (cause.earlierEnd - cause.earlierStart);
  return isMore ? "additional traffic" : "lost traffic";
}

function describeCounts(cause: Cause): string {
  const ratio = (part: number, all: number) =>
    cause.kind === "traffic" ? count(all) : `${count(part)} of ${count(all)}`;
  const before = cause.earlierRequests
    ? `before ${ratio(cause.earlierCount, cause.earlierRequests)}`
    : "no such requests before";
  return `${cause.isEstimated ? "about " : ""}${ratio(cause.count, cause.requests)} requests, ${before}`;
}

/** "Payment/Charge in eu-1, version 2.4.0" */
function Place({ labels }: { labels: Labels }) {
  const { [settings.names.spanName]: operation, region, ...others } = labels;
  const parts = Object.entries(others).map(([name, value]) => [
    ", ",
    `${labelTitle(name)} `,
    <b>{valueTitle(value)}</b>,
  ]);
  if (region !== undefined) parts.unshift([operation === undefined ? "" : " ", "in ", <b>{valueTitle(region)}</b>]);
  if (operation !== undefined) parts.unshift(["", <b>{valueTitle(operation)}</b>]);
  return parts.length ? <>{parts.flat().slice(1)}</> : <b>all operations alike</b>;
}
