// What the cluster has rejected of the tenant's data in the last minutes. Some SDKs do not print what they are told about it.
import { api } from "../core/api";
import { plural } from "../core/format";
import { useLoad } from "../core/load";

const OTLP_ADVICE = "Over OTLP, Tributary stores only metrics, and no destination takes these.";

function describe(reason: string, count: number): string {
  switch (reason) {
    case "kafka_message":
      return `${plural(count, "message")} from Kafka skipped. The log of the edge says why.`;
    case "otlp_logs":
      return `${plural(count, "OTLP log record")} rejected. ${OTLP_ADVICE} Add a destination for logs, or set OTEL_LOGS_EXPORTER=none.`;
    case "otlp_profiles":
      return `${plural(count, "OTLP profile")} rejected. ${OTLP_ADVICE}`;
    case "invalid_json":
      return `${plural(count, "OTLP item")} rejected because of invalid JSON. The log of the edge says where.`;
    case "request_over_limit":
      return `${plural(count, "request")} rejected because the tenant exceeds a limit. Clients retry, but only for a while.`;
    case "request_unavailable":
      return `${plural(count, "request")} rejected because a node could not take them. Clients retry, but only for a while.`;
    case "request_denied":
      return `${plural(count, "whole request")} rejected for lack of an API key with the write scope. The log of the node says more.`;
    case "request_invalid":
      return `${plural(count, "whole request")} rejected as invalid. The log of the node says more.`;
    case "request_too_large":
      return `${plural(count, "whole request")} rejected as too large. The log of the node says more.`;
    case "span_invalid":
      return `${plural(count, "invalid span")} not counted.`;
    case "span_too_old":
      return `${plural(count, "span")} not counted because of an end time too far in the past.`;
    case "span_too_far_ahead":
      return `${plural(count, "span")} not counted because of an end time too far in the future.`;
    default:
      if (reason.startsWith("forward_")) {
        return `${plural(count, "item")} not forwarded to a destination for the reason ${reason}, which docs/reference/limits.md explains.`;
      }
      return `${plural(count, "sample")} rejected for the reason ${reason}, which docs/reference/limits.md explains.`;
  }
}

export function useRejections() {
  return useLoad("rejections", async (signal) => {
    const { data, warnings = [], infos = [] } = await api<Record<string, number>>("status/rejections", {}, { signal });
    return {
      rejected: Object.entries(data).map(([reason, count]) => describe(reason, count)),
      unreadableRules: warnings,
      advice: infos,
    };
  });
}
