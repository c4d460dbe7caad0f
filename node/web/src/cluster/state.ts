import { type RequestOptions, api } from "../core/api";
import type { ActiveTarget, ClusterSummary, CoreSummary, EdgeList, EdgeSummary, Targets } from "../core/responses";

export interface ClusterState extends ClusterSummary {
  edges: EdgeSummary[];
  targets: ActiveTarget[];
}

export async function loadState(options: RequestOptions): Promise<ClusterState> {
  const [cluster, edges, targets] = await Promise.all([
    api<ClusterSummary>("status/cluster", {}, options),
    api<EdgeList>("status/edges", {}, options),
    api<Targets>("targets", {}, options),
  ]);
  return { ...cluster.data, edges: edges.data.edges, targets: targets.data.activeTargets };
}

export const coreName = (core: CoreSummary) => core.name || core.node;
export const edgeName = (edge: EdgeSummary) => edge.name.replace(/^edge\//, "");
