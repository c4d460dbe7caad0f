import { type RequestOptions, api } from "../core/api";
import type { ActiveTarget, ClusterSummary, CoreSummary, EdgeList, EdgeSummary, Targets } from "../core/responses";

export interface ClusterState extends ClusterSummary {
  edges: EdgeSummary[];
  targets: ActiveTarget[];
}

/** Both directions of the link between two cores. */
export interface CoreLink {
  name: string;
  /** The longer of the two round trips. It is NaN unless each core has responses from the other. */
  roundTripMs: number;
  isFaulty: boolean;
  relay?: string;
}

export async function loadState(options: RequestOptions): Promise<ClusterState> {
  const [cluster, edges, targets] = await Promise.all([
    api<ClusterSummary>("status/cluster", {}, options),
    api<EdgeList>("status/edges", {}, options),
    api<Targets>("targets", {}, options),
  ]);
  return { ...cluster.data, edges: edges.data.edges, targets: targets.data.activeTargets };
}

export function linksBetween(cores: CoreSummary[]): CoreLink[] {
  const roundTrip = (from: CoreSummary, to: CoreSummary) => from.round_trips_ms[coreName(to)] ?? NaN;
  const link = (one: CoreSummary, other: CoreSummary): CoreLink => {
    const relays = [one.faulty_links[coreName(other)], other.faulty_links[coreName(one)]];
    return {
      name: `${coreName(one)} – ${coreName(other)}`,
      roundTripMs: Math.max(roundTrip(one, other), roundTrip(other, one)),
      isFaulty: relays.some((relay) => relay !== undefined),
      relay: relays[0] ?? relays[1] ?? undefined,
    };
  };
  const sorted = cores.toSorted((a, b) => coreName(a).localeCompare(coreName(b)));
  return sorted.flatMap((one, i) => sorted.slice(i + 1).map((other) => link(one, other)));
}

export const coreName = (core: CoreSummary) => core.name || core.node;
export const edgeName = (edge: EdgeSummary) => edge.name.replace(/^edge\//, "");
