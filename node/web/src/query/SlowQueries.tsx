import { api } from "../core/api";
import { clock, duration } from "../core/format";
import { useLoad } from "../core/load";
import type { SlowQuery, SlowQueryList } from "../core/responses";
import { queryHref } from "../core/url";
import { Card, Problem } from "../ui/Card";
import { Report } from "./Report";
import { seconds } from "./sentences";

/** The latest slow queries of the tenant: those of dashboards, of rules and of the web UI. */
export function SlowQueries() {
  const { data, error } = useLoad("slow", async (signal) => {
    return (await api<SlowQueryList>("status/slow_queries", {}, { signal })).data;
  });
  if (!error && !data?.thresholdSeconds) return null;
  const note = data && `the latest on this core that took ${seconds(data.thresholdSeconds!)} or more`;
  return (
    <Card title="Slow queries" note={note}>
      <Problem error={error} />
      {data?.queries.length === 0 && <p class="muted">This core has no recent slow queries of this tenant.</p>}
      {data?.queries.map((slow) => (
        <details key={`${slow.report.seconds} ${slow.query}`} class="slow-query">
          <summary class="clip">
            {clock(slow.endedMs, true)}, {seconds(slow.report.seconds)}
            {slow.outcome !== "success" && <span class="bad">, {slow.outcome.replaceAll("_", " ")}</span>}:{" "}
            <code>{slow.query || slow.origin}</code>
          </summary>
          <Origin slow={slow} />
          <Report report={slow.report} />
        </details>
      ))}
    </Card>
  );
}

function Origin({ slow: { origin, query, startMs, endMs, stepMs } }: { slow: SlowQuery }) {
  const isPromql = /^\/api\/v1\/query(_range)?$|^rule group|^backfill/.test(origin) && !query.endsWith("…");
  const range = startMs !== undefined && endMs !== undefined ? `, for a range of ${duration(endMs - startMs)}` : "";
  return (
    <p>
      It came from {origin}
      {range}
      {stepMs !== undefined && ` in steps of ${duration(stepMs)}`}.{" "}
      {isPromql && <a href={queryHref(query)}>Open the query</a>}
    </p>
  );
}
