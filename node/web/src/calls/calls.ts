import { href, serviceHref } from "../core/url";
import type { Change } from "../start/changes";

export type NodeKind = "service" | "database" | "queue" | "model" | "host";

/** All calls from one node of the map to another. A queue is the callee of its producers and the caller of its consumers. */
export interface Call {
  caller: string;
  callee: string;
  callerKind: NodeKind;
  calleeKind: NodeKind;
  requests: number;
  failures: number;
  meanMs: number | null;
  /** The values of the label `peer` that these calls have in the dependency metrics. */
  peers: string[];
  changes: Change[];
}

export const KIND_TITLES: Record<NodeKind, string> = {
  service: "service",
  database: "database",
  queue: "queue",
  model: "model",
  host: "foreign host",
};

export const callId = (caller: string, callee: string) => JSON.stringify([caller, callee]);

export function kindOf(name: string, calls: Call[]): NodeKind {
  const call = calls.find(({ caller, callee }) => caller === name || callee === name);
  return (call?.caller === name ? call.callerKind : call?.calleeKind) ?? "service";
}

/** A link to the map of a node and its neighbours. */
export const focusHref = (name: string) => href("map", { focus: name });

/** Only services have a view of their own. */
export const nodeHref = (name: string, kind: NodeKind) => (kind === "service" ? serviceHref(name) : focusHref(name));
