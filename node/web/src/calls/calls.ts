import type { CallSummary, PeerKind } from "../core/responses";
import { href, serviceHref } from "../core/url";

export const KIND_TITLES: Record<PeerKind, string> = {
  service: "service",
  database: "database",
  queue: "queue",
  model: "model",
  host: "foreign host",
};

export const callId = (caller: string, callee: string) => JSON.stringify([caller, callee]);

export function kindOf(name: string, calls: CallSummary[]): PeerKind {
  const call = calls.find(({ caller, callee }) => caller === name || callee === name);
  return (call?.caller === name ? call.callerKind : call?.calleeKind) ?? "service";
}

/** A link to the map of a node and its neighbours. */
export const focusHref = (name: string) => href("map", { focus: name });

/** Only services have a view of their own. */
export const nodeHref = (name: string, kind: PeerKind) => (kind === "service" ? serviceHref(name) : focusHref(name));
