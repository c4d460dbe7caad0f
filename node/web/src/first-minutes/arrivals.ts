import { useEffect, useState } from "preact/hooks";
import { sendAuthorized } from "../core/api";
import { plural } from "../core/format";
import { isSignInUnavailable, mayBeOperator } from "../core/session";

/** What has reached the OTLP ports of this node since it started. */
export interface Arrivals {
  spans: number;
  /** A sentence for each reason for which something was rejected. */
  rejections: string[];
}

const POLL_MS = 500;

const NOUNS: Record<string, string> = {
  requests_refused: "request",
  spans_dropped: "span",
  items_rejected: "item",
};

/** By the label `reason` or `signal` of docs/reference/metrics.md. */
const EXPLANATIONS: Record<string, string> = {
  bad_data: "the body is not valid OTLP. The answer to the sender says where",
  too_large: "the body is too large. Send smaller batches",
  content_type: "the Content-Type has to be application/x-protobuf or application/json",
  encoding: "the compression is not supported. Use gzip, or none",
  method: "spans have to be sent by POST",
  unknown_path: "the path is unknown. Spans go to /v1/traces",
  api_key: "the API key is missing or unknown, or lacks the write scope",
  tenant_limit: "the tenant is above one of its limits",
  read_timeout: "the body did not arrive in time",
  cancelled: "the sender did not wait for the answer",
  late: "the end time is too long ago. Times are in nanoseconds; also check the sender's clock",
  future: "the end time is in the future. Check the sender's clock",
  metrics: "these are metrics, and no destination takes them",
  logs: "these are logs, and no destination takes them",
  profiles: "these are profiles, and no destination takes them",
};

/** Watches the node's own metrics. Returns `null` if the user or the API key may not read them. */
export function useArrivals(): Arrivals | null | undefined {
  const [arrivals, setArrivals] = useState<Arrivals | null>();
  useEffect(() => {
    if (!mayBeOperator.value) return setArrivals(null);
    const abort = new AbortController();
    async function read() {
      const reply = await sendAuthorized("metrics", { signal: abort.signal });
      if (reply.ok) return setArrivals(parse(await reply.text()));
      if (reply.status >= 500) return;
      abort.abort();
      setArrivals(null);
    }
    async function poll() {
      // The web UI reports elsewhere that the server does not answer.
      if (!document.hidden && !isSignInUnavailable.value) await read().catch(() => {});
      if (!abort.signal.aborted) setTimeout(poll, POLL_MS);
    }
    poll();
    return () => abort.abort();
  }, []);
  return arrivals;
}

function parse(text: string): Arrivals {
  const samples = [...text.matchAll(/^tributary_edge_(\w+)_total\{(.*)\} ([1-9]\S*)$/gm)].map(
    ([, metric, labels, value]) => ({
      metric,
      reason: /(?:reason|signal)="(\w+)"/.exec(labels)?.[1] ?? "",
      value: Number(value),
    }),
  );
  const sum = (group: typeof samples) => group.reduce((total, { value }) => total + value, 0);
  const rejected = Map.groupBy(
    samples.filter(({ metric }) => metric in NOUNS),
    ({ reason }) => reason,
  );
  return {
    spans: sum(samples.filter(({ metric }) => metric === "spans_accepted")),
    rejections: [...rejected].map(([reason, group]) => {
      const explanation = EXPLANATIONS[reason] ?? `the node had an internal problem (${reason}). Look at its log`;
      return `${plural(sum(group), NOUNS[group[0].metric])} rejected: ${explanation}.`;
    }),
  };
}
