// The URL holds all that is on the screen. Links are relative, so that a proxy may add a path prefix.
import { computed, signal } from "@preact/signals";
import type { Labels } from "./responses";

export type Parameters = Record<string, string | number | undefined>;

/** The labels that the selectors in the header choose. Each is also the name of a parameter. */
export const ENVIRONMENT_LABELS = ["deployment_environment_name", "deployment_environment"];
export const NAMESPACE_LABELS = ["service_namespace", "k8s_namespace_name"];
const SELECTOR_LABELS = [...ENVIRONMENT_LABELS, ...NAMESPACE_LABELS, "region"];

const VIEWS = [
  "",
  "service",
  "incidents",
  "incident",
  "map",
  "models",
  "alerts",
  "query",
  "graph",
  "cardinality",
  "cluster",
  "audit",
];
const SHARED_PARAMETERS = ["tenant", "from", "to", ...SELECTOR_LABELS, "tz"];

const url = signal(new URL(location.href));

/** The last part of the path, which is empty for the overview. */
export const view = computed(() => url.value.pathname.split("/").at(-1)!);
export const parameters = computed<Record<string, string | undefined>>(() =>
  Object.fromEntries(url.value.searchParams),
);
export const region = computed(() => parameters.value.region);
/** The chosen environment, namespace and region. */
export const selectedLabels = computed<Labels>(
  () =>
    Object.fromEntries(Object.entries(parameters.value).filter(([name]) => SELECTOR_LABELS.includes(name))) as Labels,
);

/** A link to a view, with the present tenant, time range, environment, namespace and region. */
export function href(target: string, own: Parameters = {}): string {
  const shared = Object.fromEntries(SHARED_PARAMETERS.map((name) => [name, parameters.value[name]]));
  const search = toSearch({ ...own, ...shared, ...own });
  return (target || "./") + (search.size ? `?${search}` : "");
}

/** A link to the present view with some parameters changed. `undefined` removes one. */
export const hrefWith = (changes: Parameters) => href(view.value, { ...parameters.value, ...changes });

export const serviceHref = (name: string) => href("service", { name });

/** The views of incidents choose their own time range. */
export const incidentHref = (id: string) => href("incident", { id, from: undefined, to: undefined });
export const incidentsHref = () => href("incidents", { from: undefined, to: undefined });

export function queryHref(queries: string | string[], tenant = parameters.value.tenant): string {
  return href("query", { ...Object.fromEntries([queries].flat().map((query, i) => [`g${i}.expr`, query])), tenant });
}

export function toSearch(parameters: Parameters): URLSearchParams {
  const given = Object.entries(parameters).filter(([, value]) => value !== undefined);
  return new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
}

export function update(changes: Parameters, { replace = false } = {}) {
  go(hrefWith(changes), replace);
}

export function go(target: string, replace = false) {
  history[replace ? "replaceState" : "pushState"](null, "", target);
  url.value = new URL(location.href);
}

/** Makes ordinary links between the views work without loading the web UI again. */
export function followLinks() {
  addEventListener("popstate", () => (url.value = new URL(location.href)));
  addEventListener("click", (event) => {
    const link = (event.target as Element).closest("a");
    if (!link || link.target || event.defaultPrevented || event.ctrlKey || event.metaKey || event.shiftKey) return;
    if (!VIEWS.some((name) => link.origin + link.pathname === new URL(name || "./", location.href).href)) return;
    event.preventDefault();
    go(link.href);
  });
}
