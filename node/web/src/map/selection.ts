// The part of the map that the URL selects: by `search`, by `focus` on a node, or by the id of an `incident`.
import { callId } from "../calls/calls";
import type { CallSummary, Incident, Overview } from "../core/responses";
import { isLive } from "../core/time";
import { parameters } from "../core/url";
import { nodesOf } from "../incidents/incidents";
import { isOngoing } from "../start/changes";
import { searchText } from "../ui/list";

/** A map with more nodes begins with the paths of the incidents, if there are any. */
const MAX_NODES_AT_FIRST = 40;
/** Otherwise one with more than these begins with so many of its busiest calls. */
const MAX_NODES_TO_SCROLL = 100;
export const BUSIEST_CALLS = 24;

export interface Selection {
  kind: "search" | "focus" | "incident" | "incidents" | "busiest" | "all";
  names: string[];
  calls: CallSummary[];
  /** The incidents whose paths are marked. */
  incidents: Incident[];
}

/** The changes of the URL that remove any selection. */
export const NO_SELECTION = {
  search: undefined,
  focus: undefined,
  incident: undefined,
  show: undefined,
  page: undefined,
};

export function select({ calls, incidents }: Overview, names: string[]): Selection {
  const { focus, incident: id, show } = parameters.value;

  function around(kind: Selection["kind"], isWanted: (name: string) => boolean): Selection {
    const own = calls.filter(({ caller, callee }) => isWanted(caller) || isWanted(callee));
    return withEnds(kind, own, isWanted);
  }
  function withEnds(kind: Selection["kind"], own: CallSummary[], isWanted: (name: string) => boolean): Selection {
    const ends = new Set(own.flatMap(({ caller, callee }) => [caller, callee]));
    const shown = names.filter((name) => isWanted(name) || ends.has(name));
    const isShown = new Set(shown);
    const related = incidents.filter((incident) => nodesOf(incident).some((name) => isShown.has(name)));
    return { kind, names: shown, calls: own, incidents: related };
  }
  function along(kind: Selection["kind"], incidents: Incident[]): Selection {
    const [nodes, path] = [new Set(incidents.flatMap(nodesOf)), pathOf(incidents)];
    const own = calls.filter(({ caller, callee }) => path.has(callId(caller, callee)));
    return { kind, names: names.filter((name) => nodes.has(name)), calls: own, incidents };
  }

  const wanted = searchText().toLowerCase();
  const chosen = incidents.filter((incident) => incident.id === id);
  if (wanted) return around("search", (name) => name.toLowerCase().includes(wanted));
  if (focus !== undefined) return around("focus", (name) => name === focus);
  if (chosen.length) return along("incident", chosen);
  const prefersIncidents = show === undefined ? names.length > MAX_NODES_AT_FIRST : show === "incidents";
  if (prefersIncidents && incidents.length)
    return along("incidents", showsOnlyOngoing(incidents) ? incidents.filter(isOngoing) : incidents);
  const prefersBusiest = show === undefined ? names.length > MAX_NODES_TO_SCROLL : show === "busiest";
  if (prefersBusiest && calls.length) {
    const busiest = calls.toSorted((a, b) => b.requests - a.requests).slice(0, BUSIEST_CALLS);
    return withEnds("busiest", busiest, () => false);
  }
  return { kind: "all", names, calls, incidents };
}

/** Up to the present, the paths of ended incidents would hide those of the ongoing ones. */
export const showsOnlyOngoing = (incidents: Incident[]) => isLive.value && incidents.some(isOngoing);

/** The incidents that run through each call, by the call's id. */
export function pathOf(incidents: Incident[]): Map<string, Incident[]> {
  const path = new Map<string, Incident[]>();
  for (const incident of incidents) {
    for (const id of incident.calls.map((call) => callId(...call))) path.set(id, [...(path.get(id) ?? []), incident]);
  }
  return path;
}
