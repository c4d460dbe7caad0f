import type { CallSummary, Change, Overview, PeerKind } from "../core/responses";
import { meanMsOf } from "../start/services";

export interface MapNode {
  name: string;
  kind: PeerKind;
  requests: number;
  failures: number;
  totalMs: number;
  changes: Change[];
}

/** All nodes by name. Services are measured by their own spans, and other callees by those of their callers. */
export function nodesByName({ services, calls }: Overview): Map<string, MapNode> {
  const nodes = new Map<string, MapNode>();
  for (const row of services) {
    const { service: name, requests, failures, changes } = row;
    const totalMs = requests && requests * meanMsOf(row);
    nodes.set(name, { name, kind: "service", requests, failures, totalMs, changes });
  }
  const measured = new Set(nodes.keys());
  function nodeOf(name: string, kind: PeerKind): MapNode {
    if (!nodes.has(name)) nodes.set(name, { name, kind, requests: 0, failures: 0, totalMs: 0, changes: [] });
    return nodes.get(name)!;
  }
  for (const call of calls) {
    nodeOf(call.caller, call.callerKind);
    if (!measured.has(call.callee)) add(nodeOf(call.callee, call.calleeKind), call);
  }
  return nodes;
}

function add(node: MapNode, { requests, failures, meanMs, changes }: CallSummary) {
  node.requests += requests;
  node.failures += failures;
  node.totalMs += requests * (meanMs ?? 0);
  node.changes.push(...changes);
}
