import { ago, plural } from "../core/format";
import { useLoad } from "../core/load";
import { mayBeOperator } from "../core/session";
import { Card, Problem } from "../ui/Card";
import { Copyable } from "../ui/Copy";
import { Destinations } from "./Destinations";
import { EdgeGraphs } from "./EdgeGraphs";
import { Memory } from "./Memory";
import { Tenants } from "./Tenants";
import { Usage } from "./Usage";
import { findProblems } from "./problems";
import { type ClusterState, loadState } from "./state";
import { Cores, EdgeTable, Links, Regions, Targets } from "./tables";
import "./cluster.css";

export function ClusterView() {
  const { data: state, error } = useLoad(mayBeOperator.value ? "cluster" : undefined, (signal) =>
    loadState({ signal }),
  );
  if (!mayBeOperator.value || error?.status === 403) return <Regions />;
  if (!state) return error ? <Problem error={error} /> : <p class="muted">Loading the cluster status…</p>;
  return (
    <>
      <Problem error={error} />
      <Verdict {...state} />
      <Usage />
      <Card title="Edges" note="edges count spans, and buffer the counts until the cores have stored them">
        {state.edges.length > 0 && <EdgeTable edges={state.edges} />}
        <EdgeGraphs />
      </Card>
      <Destinations />
      <Cores {...state} />
      {state.cores.length > 1 && <Links {...state} />}
      <Memory />
      <Tenants />
      <Backup {...state} />
      <Targets targets={state.targets} />
    </>
  );
}

function Backup({ backup, shards }: ClusterState) {
  if (!backup) {
    return (
      <Card title="Backup">
        <p class="muted">This cluster has no backup. Set backup.url in the configuration of all cores.</p>
      </Card>
    );
  }
  const { url, complete_ms: complete, pending_shards: pending, verified_ms: verified } = backup;
  return (
    <Card title="Backup" note={url}>
      <p>
        {complete === null
          ? `${pending} of ${plural(shards.length, "shard")} are still to be uploaded.`
          : `It has all that was stored ${ago(complete)}, and the edges keep what came later.`}{" "}
        {verified === null ? "It has not been verified yet." : `It was last verified ${ago(verified)}.`}
      </p>
    </Card>
  );
}

function Verdict(state: ClusterState) {
  const { cores, shards, edges, version } = state;
  const problems = findProblems(state);
  const zones = new Set(cores.map((core) => core.zone)).size;
  const parts = [
    plural(cores.length, "core") + (cores.length > 1 ? ` in ${plural(zones, "zone")}` : ""),
    plural(shards.length, "shard"),
    plural(edges.length, "edge"),
    `version ${version}`,
  ];
  return (
    <Card
      title={problems.length ? `The cluster has ${plural(problems.length, "problem")}` : "The cluster is healthy"}
      note={`now: ${parts.join(" · ")}`}
    >
      {problems.map(({ level, text, detail, steps }) => (
        <div class={`cluster-problem ${level}`}>
          <strong>{text}</strong>
          {detail && <p>{detail}</p>}
          <div class="cluster-steps">
            {steps.map(([advice, command]) => (
              <div>
                <span class="note">{advice}:</span>
                <Copyable text={command} label={command} />
              </div>
            ))}
          </div>
        </div>
      ))}
    </Card>
  );
}
