import type { Completion, CompletionContext, CompletionResult } from "@codemirror/autocomplete";
import { newCompleteStrategy, type PrometheusClient } from "@prometheus-io/codemirror-promql";
import type { Server } from "./options";

/** The most names in one answer. The server filters them, so their total number does not slow the web UI down. */
const MAX_NAMES = 100;

/** Completes names from the server, and those functions that the engine has. */
export async function complete(context: CompletionContext, server: Server): Promise<CompletionResult | null> {
  const typed = context.matchBefore(/[\w:]*/)?.text ?? "";
  const result = await newCompleteStrategy({ remote: client(server, typed) }).promQL(context);
  const isOffered = ({ type, label, detail }: Completion) =>
    !(type === "function" || (type === "keyword" && detail === "aggregation")) ||
    server.functions.includes(label.split("(")[0]!);
  // Without `validFor`, the server is asked again as the word grows.
  return result && { ...result, options: result.options.filter(isOffered), validFor: undefined };
}

function client(server: Server, typed: string): PrometheusClient {
  const list = (path: string, selector: string) =>
    server.read<string[]>(path, { limit: `${MAX_NAMES}`, ...(selector && { "match[]": selector }) }).catch(() => []);

  async function labelValues(label: string, metric = "") {
    const matching = (pattern: string) =>
      list(`label/${encodeURIComponent(label)}/values`, `${metric}{${JSON.stringify(label)}=~"(?i)${pattern}"}`);
    const containing = await matching(typed ? `.*${typed}.*` : ".+");
    // The best matches may be among those that the limit has cut off.
    return typed && containing.length === MAX_NAMES ? [...(await matching(`${typed}.*`)), ...containing] : containing;
  }

  return {
    labelValues,
    labelNames: (metric = "") => list("labels", metric),
    metricNames: () => labelValues("__name__"),
    // The metadata of all metrics may be too large to load.
    metricMetadata: async () => ({}),
    series: async () => [],
    flags: async () => ({}),
  };
}
