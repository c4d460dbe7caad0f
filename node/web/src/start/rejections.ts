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
    default:
      return `${plural(count, "sample")} rejected for the reason ${reason}, which docs/reference/limits.md explains.`;
  }
}

export function useRejections() {
  return useLoad("rejections", async (signal) => {
    const { data, warnings = [] } = await api<Record<string, number>>("status/rejections", {}, { signal });
    return {
      rejected: Object.entries(data).map(([reason, count]) => describe(reason, count)),
      unreadableRules: warnings,
    };
  });
}
