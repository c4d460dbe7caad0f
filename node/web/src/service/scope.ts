// The requests that the graphs of a service show. The URL has a parameter `is.LABEL` for each label that narrows them.
import { type Labels, api } from "../core/api";
import { completeTo } from "../core/completeness";
import { useLoad } from "../core/load";
import { IS_REQUEST, equal, selectedMatchers, selector } from "../core/promql";
import { settings } from "../core/status";
import { HOUR, MINUTE, floorTo, range } from "../core/time";
import { hrefWith, parameters, region } from "../core/url";

export interface Scope {
  service: string;
  matchers: string[];
  /** The regions that the graphs sum over. */
  regions: string[];
  /** The labels by which the graphs can be split. */
  dimensions: string[];
  hasManyOperations: boolean;
}

export const VERSION = "service_version";
export const MODEL = "gen_ai_request_model";
export const RESPONSE_MODEL = "gen_ai_response_model";
export const PROVIDER = "gen_ai_provider_name";
export const TOKEN_TYPE = "token_type";
const PREFIX = "is.";
const MANY_OPERATIONS = 30;

export function filters(): Labels {
  const entries = Object.entries(parameters.value).filter(([name]) => name.startsWith(PREFIX));
  return Object.fromEntries(entries.map(([name, value]) => [name.slice(PREFIX.length), value!]));
}

/** A link that replaces all filters. */
export function filterHref(labels: Labels): string {
  const removed = Object.keys(filters()).map((name) => [PREFIX + name, undefined]);
  const added = Object.entries(labels).map(([name, value]) => [PREFIX + name, value]);
  return hrefWith({ ...Object.fromEntries([...removed, ...added]), page: undefined, trace: undefined });
}

export const serviceMatchers = (service: string) => equal({ [settings.names.service]: service });
export const requestMatchers = (service: string) => [...serviceMatchers(service), IS_REQUEST];

export function useScope(service: string): { scope?: Scope; error?: Error } {
  const { calls, spanName } = settings.names;
  const { data, error } = useLoad(service, async (signal) => {
    // A region that has been lagging for the whole range still belongs to the service.
    const start = floorTo(Math.min(range.value.start, completeTo() - MINUTE), HOUR) / 1000;
    const end = (floorTo(range.value.end, MINUTE) + MINUTE) / 1000;
    const common = { "match[]": selector(calls, requestMatchers(service)), start, end };
    const list = async (path: string, limit?: number) =>
      (await api<string[]>(path, { ...common, limit }, { signal })).data;
    return Promise.all([
      list("labels"),
      list("label/region/values"),
      list(`label/${spanName}/values`, MANY_OPERATIONS),
    ]);
  });
  if (!data) return { error };
  const [labels, regions, operations] = data;
  const chosenRegion = filters().region ?? region.value;
  const scope = {
    service,
    matchers: [...requestMatchers(service), ...selectedMatchers(), ...equal(filters())],
    regions: chosenRegion === undefined ? regions : [chosenRegion],
    dimensions: labels.filter((label) => label !== "__name__" && label !== settings.names.service),
    hasManyOperations: operations.length === MANY_OPERATIONS && !(spanName in filters()),
  };
  return { scope, error };
}

/** The everyday word for a label. */
export function labelTitle(label: string): string {
  const { service, spanName, kind, status } = settings.names;
  return (
    new Map([
      [service, "service"],
      [spanName, "operation"],
      [kind, "kind"],
      [status, "status"],
      [VERSION, "version"],
      [MODEL, "model"],
      [RESPONSE_MODEL, "response model"],
      [PROVIDER, "provider"],
      ["gen_ai_operation_name", "model operation"],
      [TOKEN_TYPE, "token type"],
      ["deployment_environment_name", "environment"],
      ["deployment_environment", "environment"],
      ["service_namespace", "namespace"],
      ["k8s_namespace_name", "Kubernetes namespace"],
      ["error_type", "error type"],
    ]).get(label) ?? label
  );
}

export function valueTitle(value = ""): string {
  return value.replace(/^(?:SPAN_KIND|STATUS_CODE)_(\w+)$/, (_, name) => name.toLowerCase()) || "(none)";
}
