// Replaces the answers of `/api/v1/services` and `/api/v1/incidents`, for cases that the demo does not have.
import { page, rewrite } from "./browser.mjs";

const KINDS = { "postgresql/shop": "database", jobs: "queue", "large-model": "model", "api.example.com": "host" };

export const MINUTE = 60_000;

/**
 * Each call is a pair of names. Every node that is not in `KINDS` becomes a service. Unless `examination` says
 * otherwise, all data has been examined.
 * A call may have a third item, by which its traffic is multiplied.
 */
export async function invent(calls, incidents = [], examination = {}) {
  const kindOf = (name) => KINDS[name] ?? "service";
  const overlapping = (query) =>
    incidents.filter(
      ({ since, until }) => since < query.get("end") * 1000 && (until ?? Infinity) > query.get("start") * 1000,
    );
  await page.route("**/api/v1/incidents*", (route) => {
    const query = new URL(route.request().url()).searchParams;
    const chosen = incidents.filter(({ id }) => id === query.get("id"));
    const data = {
      incidents: query.has("id") ? chosen : overlapping(query),
      changes: chosen.flatMap(changesOf),
      examination: {
        examinedFrom: 0,
        examinedTo: Date.now(),
        checkedAt: Date.now(),
        pending: [],
        missingData: [],
        problem: null,
        ...examination,
      },
    };
    return route.fulfill({ json: { status: "success", data } });
  });
  await rewrite("services*", (data, query) => {
    data.incidents = overlapping(query).filter(({ state }) => state !== "withdrawn");
    const changes = data.incidents.flatMap(changesOf);
    const perStep = (value) => Array((data.end - data.start) / data.step).fill(value);
    const requests = (2 * (data.end - data.start)) / 1000;
    const figures = { requests, failures: 0, changes: [] };
    data.services = [...new Set(calls.flatMap(([caller, callee]) => [caller, callee]))]
      .filter((name) => kindOf(name) === "service")
      .map((service) => ({
        ...figures,
        service,
        changes: changes.filter((change) => change.service === service),
        seenSpans: requests,
        p95Ms: 20,
        counts: perStep((2 * data.step) / 1000),
        failureCounts: perStep(0),
        meansMs: perStep(12),
      }));
    data.calls = (query.get("calls") === "false" ? [] : calls).map(([caller, callee, trafficFactor = 1]) => ({
      ...figures,
      requests: trafficFactor * requests,
      caller,
      callee,
      callerKind: kindOf(caller),
      calleeKind: kindOf(callee),
      meanMs: 12,
      peers: [callee],
    }));
  });
}

function changesOf({ id, services, kind, since, until, impact }) {
  const [usual, now] = kind === "failures" ? [0.001, 0.16] : [4, 310];
  const common = {
    incident: id,
    callee: null,
    environment: "",
    region: "eu-1",
    kind,
    since,
    until,
    now,
    usual,
    impact,
  };
  return services.map((service) => ({ ...common, service }));
}

/** A shop with every kind of callee, a cycle through a queue, and a service that calls itself. */
export const SHOP = [
  ["gateway", "orders"],
  ["gateway", "assistant"],
  ["orders", "inventory"],
  ["orders", "api.example.com"],
  ["orders", "jobs"],
  ["jobs", "worker"],
  ["worker", "orders"],
  ["inventory", "inventory"],
  ["inventory", "postgresql/shop"],
  ["assistant", "large-model"],
];

export const SLOW_DATABASE = {
  id: "00000000a1",
  service: "inventory",
  root: "postgresql/shop",
  rootKind: "database",
  kind: "slow",
  isDrift: false,
  isWidespread: false,
  state: "ongoing",
  since: Date.parse("2026-03-01T14:32Z"),
  until: null,
  foundAt: Date.parse("2026-03-01T14:34Z"),
  environment: "",
  regions: ["eu-1"],
  impact: { failedRequests: 0, addedSeconds: 5400, missingRequests: 0 },
  revisions: [],
  services: ["inventory", "orders", "gateway"],
  calls: [
    ["gateway", "orders"],
    ["orders", "inventory"],
    ["inventory", "postgresql/shop"],
  ],
  text: "inventory: `SELECT <b>stock</b>, '09:00 UTC'` in postgresql/shop went from 4 ms to 310 ms at 14:32 UTC. It accounts for 96 % of the added latency of orders and gateway.",
};

/** An incident of failures that began so many minutes ago, and lasted for ten. */
export function endedIncident(id, minutesAgo, fields = {}) {
  const since = Date.now() - minutesAgo * MINUTE;
  return {
    ...SLOW_DATABASE,
    id,
    service: "assistant",
    root: "assistant",
    rootKind: "service",
    kind: "failures",
    state: "ended",
    since,
    until: since + 10 * MINUTE,
    foundAt: since + MINUTE,
    services: ["assistant", "gateway"],
    calls: [["gateway", "assistant"]],
    impact: { failedRequests: 1200, addedSeconds: 0, missingRequests: 0 },
    text: "assistant: Requests began to fail at 2026-02-27 23:50 UTC.",
    ...fields,
  };
}
