import { hasCredentials } from "../core/session";
import { settings } from "../core/status";

/** The ways to send spans to this node, each with a title and a text to copy. */
export function recipes(): [title: string, note: string, text: string][] {
  const needsKey = hasCredentials.value;
  const host = ["127.0.0.1", "[::1]"].includes(location.hostname) ? "localhost" : location.hostname;
  const endpoint = `${location.protocol}//${host}:${settings.otlpHttpPort}`;
  const lines = (...all: (string | false)[]) => all.filter(Boolean).join("\n");
  const curl = lines(
    `curl ${endpoint}/v1/traces -H 'Content-Type: application/json'${needsKey ? " -H 'X-API-Key: KEY'" : ""} -d '{"resourceSpans": [{`,
    `  "resource": {"attributes": [{"key": "service.name", "value": {"stringValue": "hello"}}]},`,
    `  "scopeSpans": [{"spans": [{"traceId": "5b8efff798038103d269b633813fc60c", "spanId": "eee19b7ec3c1b174", "name": "first-span", "kind": 2,`,
    `    "startTimeUnixNano": "'$(date +%s)'000000000", "endTimeUnixNano": "'$(date +%s)'120000000"}]}]}]}'`,
  );
  const sdk = lines(
    "export OTEL_SERVICE_NAME=my-service",
    `export OTEL_EXPORTER_OTLP_ENDPOINT=${endpoint}`,
    "export OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf",
    needsKey && "export OTEL_EXPORTER_OTLP_HEADERS=x-api-key=KEY",
  );
  // The Collector merges the maps of several configuration files, but replaces lists. A pipeline with its own name
  // therefore leaves the user's pipelines and their exporters as they are.
  const collector = lines(
    "# Save as tributary.yaml, and add --config=tributary.yaml",
    "# to the Collector's arguments, after your own --config.",
    "exporters:",
    "  otlphttp/tributary:",
    `    endpoint: ${endpoint}`,
    needsKey && "    headers: { x-api-key: KEY }",
    "service:",
    "  pipelines:",
    "    traces/tributary:",
    "      receivers: [otlp] # as named in your configuration",
    "      exporters: [otlphttp/tributary]",
  );
  return [
    ["With curl", "one span, to try it", curl],
    ["From an OpenTelemetry SDK", `or from otel-cli; gRPC has port ${settings.otlpGrpcPort}`, sdk],
    ["From a Collector", "adds a pipeline, and keeps your exporters", collector],
  ];
}
