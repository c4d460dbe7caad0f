import { type RequestOptions, api, type Labels } from "../core/api";

export interface Core {
  node: string;
  name: string;
  zone: string;
  release: string;
  shards: number;
  leaderships: number;
  round_trips_ms: Record<string, number>;
  leaving: string | null;
  problem: string | null;
}

export interface Shard {
  shard: number;
  leader: string | null;
  entries: number;
  bytes: number;
  bytes_to_copy: number;
  complete_to_ms: number | null;
  failure: string | null;
  shortage: string | null;
  moving: boolean;
  replicas: { name: string; entries: number; current: boolean; failure: string | null }[];
}

export interface Edge {
  id: string;
  name: string;
  region: string;
  core: string;
  connected: boolean;
  /** Whether the edge lacks the latest tenants and API keys. */
  behind: boolean;
  complete_to_ms: number | null;
  /** When the edge last reported its backlog. */
  reported_ms: number | null;
  waiting_bytes: number;
}

export interface Target {
  labels: Labels;
  health: "up" | "down" | "unknown";
  lastError: string;
  lastScrape: string;
  lastScrapeDuration: number;
}

export interface ClusterState {
  version: string;
  well: boolean;
  warnings: string[];
  cores: Core[];
  shards: Shard[];
  edges: Edge[];
  targets: Target[];
}

export async function loadState(options: RequestOptions): Promise<ClusterState> {
  const [cluster, edges, targets] = await Promise.all([
    api<ClusterState>("status/cluster", {}, options),
    api<{ edges: Edge[] }>("status/edges", {}, options),
    api<{ activeTargets: Target[] }>("targets", {}, options),
  ]);
  return { ...cluster.data, edges: edges.data.edges, targets: targets.data.activeTargets };
}

export const coreName = (core: Core) => core.name || core.node;
export const edgeName = (edge: Edge) => edge.name.replace(/^edge\//, "");
