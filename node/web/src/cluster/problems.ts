// The advice follows docs/guides/operations.md and docs/guides/cluster.md.
import { isBehind } from "../core/completeness";
import { bytes, duration, plural } from "../core/format";
import type { ActiveTarget, CoreSummary, EdgeSummary, LossSummary, ShardSummary } from "../core/responses";
import { now } from "../core/status";
import { type ClusterState, coreName, edgeName } from "./state";

export interface ClusterProblem {
  /** `bad` if data is late or at risk, and `warn` if it can wait. */
  level: "bad" | "warn";
  text: string;
  detail?: string;
  steps: [advice: string, command: string][];
}

const FOLLOW: [string, string] = ["Follow the progress", "tributary ctl status --wait"];
/** Matches the server's sentences about missing cores, replicas and data, which this file says with more advice. */
const ABOUT_REPLICAS = /^(The core|These shards|The cluster metadata|The state of the rules|Raft groups|Loss) /;

/** What needs attention, the most urgent first. */
export function findProblems(state: ClusterState): ClusterProblem[] {
  const { health, warnings, cores, shards, edges, losses, targets } = state;
  // The server's warning about an unreachable core belongs to that core's problem.
  const fateOf = (core: CoreSummary) => warnings.find((text) => text.startsWith(`${coreName(core)} is unreachable`));
  const others = warnings.filter((text) => !cores.some((core) => !core.leaving && fateOf(core) === text));
  const ofCores = [
    ...losses.flatMap(ofLoss),
    ...cores.flatMap((core) => ofCore(core, fateOf(core))),
    ...ofShards(shards),
  ];
  // The server decides whether the cluster is healthy, also for reasons that have no advice here.
  const level: ClusterProblem["level"] = health.accepts_writes ? "warn" : "bad";
  const aboutReplicas = health.problems.filter((text) => ABOUT_REPLICAS.test(text));
  if (!ofCores.some((problem) => problem.level === "bad" || problem.level === level))
    ofCores.push(...aboutReplicas.map((text) => ({ level, text, steps: [FOLLOW] })));
  ofCores.push(...health.problems.filter((text) => !aboutReplicas.includes(text)).map(ofHealthProblem));
  const all = [...ofCores, ...edges.flatMap(ofEdge), ...others.map(ofWarning), ...targets.flatMap(ofTarget)];
  return all.sort((a, b) => a.level.localeCompare(b.level));
}

function ofLoss({ text, acknowledged }: LossSummary): ClusterProblem[] {
  if (acknowledged) return [];
  return [{ level: "bad", text, steps: [["See which shards and edges it concerns", "tributary ctl loss list"]] }];
}

function ofCore(core: CoreSummary, fate?: string): ClusterProblem[] {
  const name = coreName(core);
  if (core.leaving)
    return [{ level: "warn", text: `${name} is leaving the cluster: ${core.leaving}.`, steps: [FOLLOW] }];
  if (!core.problem) return [];
  const zone = core.zone && ` --zone ${word(core.zone)}`;
  const steps: ClusterProblem["steps"] = [
    ["Check its log to see why it stopped, then restart it", "journalctl -u tributary"],
  ];
  // A cluster without a majority says nothing about the core's fate, and cannot create a token.
  if (fate)
    steps.push(["If its disk is lost, replace it", `tributary ctl core token --name ${word(name)}${zone} --host HOST`]);
  return [{ level: "bad", text: `${name} is unreachable: ${core.problem}.`, detail: fate && `${fate}.`, steps }];
}

/** Shards with the same fault are one problem. */
function ofShards(shards: ShardSummary[]): ClusterProblem[] {
  const list: [string, string] = ["See their replicas", "tributary ctl shard list"];
  const fault = ({ failure, write_problem, shortage, moving }: ShardSummary): ClusterProblem | undefined => {
    if (write_problem) return { level: "bad", text: `cannot accept writes: ${write_problem}`, steps: [list] };
    if (failure) return { level: "bad", text: `cannot be read: ${failure}`, steps: [list] };
    if (shortage) return { level: "warn", text: `with too few replicas: ${shortage}`, steps: [FOLLOW] };
    if (moving) return { level: "warn", text: "moving to other cores", steps: [FOLLOW] };
  };
  const faulty = shards.filter(fault);
  return [...Map.groupBy(faulty, (shard) => fault(shard)!.text).values()].map((group) => {
    const problem = fault(group[0])!;
    const toCopy = group.reduce((sum, shard) => sum + shard.bytes_to_copy, 0);
    const rest = toCopy ? ` There are ${bytes(toCopy)} to copy.` : "";
    return { ...problem, text: `${plural(group.length, "shard")} ${problem.text}.${rest}` };
  });
}

/** A problem such as a slow core or a faulty link. One of the server's warnings says what to do about it. */
function ofHealthProblem(text: string): ClusterProblem {
  return { level: text.includes(" have diverged") ? "bad" : "warn", text, steps: [] };
}

function ofEdge(edge: EdgeSummary): ClusterProblem[] {
  if (edge.signed_off_ms) return [];
  const { id, region, connected, behind, complete_to_ms: completeTo } = edge;
  const name = `The edge ${edgeName(edge)}${region && ` in ${region}`}`;
  const isLate = completeTo !== null && isBehind(completeTo);
  const delay = isLate ? `, and lagging by ${duration(now.value - completeTo)}` : "";
  const health: [string, string] = ["Run a health check on its machine", "tributary health --strict"];
  if (!connected) {
    const remove = `tributary ctl edge remove ${word(id || edgeName(edge))}`;
    const steps: ClusterProblem["steps"] = [
      health,
      ["If it will never return, remove it (its unsent data is lost)", remove],
    ];
    return [{ level: isLate ? "bad" : "warn", text: `${name} is unreachable${delay}.`, steps }];
  }
  if (isLate) {
    const backlog = edge.waiting_bytes ? ` It has ${bytes(edge.waiting_bytes)} to send.` : "";
    const text = `${name} is connected${delay}.${backlog}`;
    return [{ level: "bad", text, steps: [["See whether its backlog shrinks", "tributary ctl edge list"], health] }];
  }
  if (!behind) return [];
  const text = `${name} lacks the latest tenants and API keys. Restart it if this persists.`;
  return [{ level: "warn", text, steps: [["See whether it is still lagging", "tributary ctl edge list"]] }];
}

/** The server's warnings say what to do. Where they say to run a command, it can be copied. */
function ofWarning(warning: string): ClusterProblem {
  const [, text = warning, command] = /^(.*?)[:,] run '(tributary [^']+)'$/.exec(warning) ?? [];
  return { level: "warn", text: `Warning: ${text}.`, steps: command ? [["Run", command]] : [] };
}

function ofTarget({ health, labels, lastError }: ActiveTarget): ClusterProblem[] {
  if (health !== "down") return [];
  const text = `The port ${labels.instance} (${labels.job}) does not answer: ${lastError}`;
  return [{ level: "warn", text, steps: [["Look at the node's log", "journalctl -u tributary"]] }];
}

/** Quotes a name for a shell. */
const word = (text: string) => (/^[\w./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);
