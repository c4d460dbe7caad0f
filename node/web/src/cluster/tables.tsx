import { isBehind } from "../core/completeness";
import { ago, bytes, count, duration, millis, plural } from "../core/format";
import type { ActiveTarget, CoreSummary, EdgeSummary, ShardSummary } from "../core/responses";
import { completeness } from "../core/status";
import { Card } from "../ui/Card";
import { type Column, Table } from "../ui/Table";
import { type ClusterState, type CoreLink, coreName, edgeName, linksBetween } from "./state";

/** The server warns of a clock that is further than this from the cluster time. */
const MAX_CLOCK_OFFSET_MS = 30_000;

const badge = (level: string, text: string) => <span class={`badge ${level}`}>{text}</span>;
const completeTo = ({ complete_to_ms: time }: { complete_to_ms: number | null }) =>
  time === null ? "no data yet" : <span class={isBehind(time) ? "bad" : ""}>{ago(time)}</span>;

function clockOffset({ clock_offset_ms: offset }: { clock_offset_ms: number | null }) {
  if (!offset) return millis(offset ?? NaN);
  const size = Math.abs(offset);
  const direction = offset > 0 ? "ahead" : "behind";
  return size > MAX_CLOCK_OFFSET_MS ? badge("warn", `${duration(size)} ${direction}`) : `${millis(size)} ${direction}`;
}

function edgeLink({ connected, link }: EdgeSummary) {
  return connected && link ? `${link.transport.toUpperCase()}, ${millis(link.round_trip_ms)}` : "–";
}

function backlog({ connected, reported_ms: reported, waiting_bytes: waiting, link }: EdgeSummary) {
  if (!connected || !reported) return "–";
  if (!link?.has_backlog) return bytes(waiting);
  const outlook = link.catch_up_s === null ? "not shrinking" : `${duration(link.catch_up_s * 1000)} left`;
  return badge("warn", `${bytes(waiting)}, ${outlook}`);
}

export function EdgeTable({ edges }: { edges: EdgeSummary[] }) {
  const rank = (edge: EdgeSummary) =>
    edge.signed_off_ms ? 2 : edge.connected && !isBehind(edge.complete_to_ms ?? Infinity) ? 1 : 0;
  const state = ({ connected, signed_off_ms: signedOff }: EdgeSummary) =>
    signedOff ? `signed off ${ago(signedOff)}` : connected ? badge("good", "connected") : badge("bad", "unreachable");
  return (
    <Table
      label="All edges"
      rows={edges.toSorted((a, b) => rank(a) - rank(b))}
      columns={[
        ["Edge", edgeName],
        ["Region", (edge) => edge.region || "–"],
        ["State", state],
        ["Reports to", (edge) => edge.core || "–", "wide-only"],
        ["Link", edgeLink, "wide-only"],
        ["Sent", (edge) => (edge.link ? bytes(edge.link.sent_bytes) : "–"), "number wide-only"],
        ["Clock offset", (edge) => (edge.connected ? clockOffset(edge) : "–"), "number"],
        ["Data complete up to", (edge) => (edge.signed_off_ms ? "all sent" : completeTo(edge)), "number"],
        ["Backlog", backlog, "number"],
      ]}
    />
  );
}

export function Cores({ cores, shards }: ClusterState) {
  const state = ({ problem, leaving, reverted, slow_cause: slowCause }: CoreSummary) => {
    if (leaving) return badge("warn", leaving);
    if (problem) return badge("bad", "unreachable");
    if (reverted) return badge("warn", "reverted");
    return slowCause ? badge("warn", `slow: ${slowCause}`) : badge("good", "up");
  };
  const roundTrip = (core: CoreSummary) => millis(Math.max(...Object.values(core.round_trips_ms)));
  const diskFull = ({ disk }: CoreSummary) => {
    if (!disk?.has_forecast) return disk ? "not known yet" : "–";
    const days = disk.full_in_days;
    return days === null ? "not at this rate" : days === 0 ? "today" : `in ${plural(days, "day")}`;
  };
  const comparisons: Column<CoreSummary>[] = [
    ["Clock offset", clockOffset, "number"],
    ["Disk latency", (core) => millis(core.disk_latency_ms ?? NaN), "number"],
  ];
  const note =
    cores.length > 1
      ? "each shard has replicas on up to three cores, one of which is its leader"
      : "one core, without replicas";
  return (
    <Card title="Cores" note={note}>
      <Table
        label="All cores"
        rows={cores.toSorted((a, b) => a.zone.localeCompare(b.zone))}
        columns={[
          ["Core", coreName],
          ["Zone", (core) => core.zone || "–"],
          ["State", state],
          ["Release", (core) => core.release || "–", "wide-only"],
          ["Longest round trip", roundTrip, "number wide-only"],
          ...(cores.length > 1 ? comparisons : []),
          ["Replicas", (core) => core.shards, "number"],
          ["Shard leaderships", (core) => core.leaderships, "number"],
          ["Free disk space", ({ disk }) => (disk ? bytes(disk.free_bytes) : "–"), "number wide-only"],
          ["Disk full", diskFull, "number"],
        ]}
      />
      <details>
        <summary>
          {plural(shards.length, "shard")} with {bytes(shards.reduce((sum, shard) => sum + shard.bytes, 0))}
        </summary>
        <ShardTable shards={shards} />
      </details>
    </Card>
  );
}

function ShardTable({ shards }: { shards: ShardSummary[] }) {
  const state = ({ failure, leader, write_problem, diverged, shortage, moving }: ShardSummary) => {
    if (failure || !leader) return badge("bad", failure ? "failed" : "no leader");
    if (write_problem) return badge("bad", "refuses writes");
    if (diverged) return badge("bad", "diverged");
    return shortage || moving ? badge("warn", shortage ? "under-replicated" : "moving") : badge("good", "healthy");
  };
  const replicas = (shard: ShardSummary) =>
    shard.replicas.map(({ name, failure, current, entries }) => {
      if (failure) return `${name} (failed)`;
      return current || entries >= shard.entries
        ? name
        : `${name} (lagging by ${count(shard.entries - entries)} entries)`;
    });
  return (
    <Table
      label="All shards"
      rows={shards}
      columns={[
        ["Shard", (shard) => shard.shard],
        ["State", state],
        ["Leader", (shard) => shard.leader ?? "–"],
        ["Replicas", (shard) => replicas(shard).join(", ")],
        ["Size", (shard) => bytes(shard.bytes), "number"],
        ["Data complete up to", completeTo, "number"],
      ]}
    />
  );
}

export function Links({ cores }: ClusterState) {
  const rank = (link: CoreLink) => (link.isFaulty ? 0 : Number.isNaN(link.roundTripMs) ? 1 : 2);
  const state = ({ isFaulty, relay, roundTripMs }: CoreLink) => {
    if (relay) return badge("warn", `faulty, relayed through ${relay}`);
    if (isFaulty) return badge("bad", "faulty, no relay");
    return Number.isNaN(roundTripMs) ? badge("bad", "no response") : badge("good", "ok");
  };
  return (
    <Card title="Links between cores" note="a third core relays the requests of a link that is broken or loses packets">
      <Table
        label="All links"
        rows={linksBetween(cores).sort((a, b) => rank(a) - rank(b))}
        columns={[
          ["Link", (link) => link.name],
          ["State", state],
          ["Round trip", (link) => millis(link.roundTripMs), "number"],
        ]}
      />
    </Card>
  );
}

export function Targets({ targets }: { targets: ActiveTarget[] }) {
  const job = ({ labels: { job, instance: _, ...others } }: ActiveTarget) => (
    <>
      {job} <span class="note">{Object.values(others).join(", ")}</span>
    </>
  );
  const ifChecked = (text: (target: ActiveTarget) => string) => (target: ActiveTarget) =>
    target.health === "unknown" ? "–" : text(target);
  return (
    <Card title="Targets" note="the ports that this node checks">
      <Table
        label="All targets"
        rows={targets}
        columns={[
          ["Job", job],
          ["Instance", (target) => target.labels.instance],
          ["Health", ({ health }) => badge({ up: "good", down: "bad", unknown: "muted" }[health], health)],
          ["Last check", ifChecked((target) => ago(Date.parse(target.lastScrape))), "number wide-only"],
          ["Duration", ifChecked((target) => millis(target.lastScrapeDuration * 1000)), "number wide-only"],
        ]}
      />
    </Card>
  );
}

/** What a tenant may know of the cluster. */
export function Regions() {
  const { regions } = completeness.value!;
  return (
    <Card title="Regions" note="only operators see cores, shards and edges">
      {regions.length > 0 && (
        <Table
          label="All regions"
          rows={regions}
          columns={[
            ["Region", (row) => row.region],
            ["Data complete up to", completeTo, "number"],
          ]}
        />
      )}
    </Card>
  );
}
