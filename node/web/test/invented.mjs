// Replaces the answer of `/api/v1/services`, for cases that the demo does not have.
import { rewrite } from "./browser.mjs";

const KINDS = { "postgresql/shop": "database", jobs: "queue", "large-model": "model", "api.example.com": "host" };

/** Each call is a pair of names. Every node that is not in `KINDS` becomes a service. */
export function invent(calls, incidents = []) {
  const kindOf = (name) => KINDS[name] ?? "service";
  return rewrite("services*", (data) => {
    const perStep = (value) => Array((data.end - data.start) / data.step).fill(value);
    const figures = { requests: 600, failures: 0, changes: [] };
    data.services = [...new Set(calls.flat())]
      .filter((name) => kindOf(name) === "service")
      .map((service) => ({
        ...figures,
        service,
        seenSpans: 600,
        p95Ms: 20,
        counts: perStep(10),
        failureCounts: perStep(0),
        meansMs: perStep(12),
      }));
    data.calls = calls.map(([caller, callee]) => ({
      ...figures,
      caller,
      callee,
      callerKind: kindOf(caller),
      calleeKind: kindOf(callee),
      meanMs: 12,
      peers: [callee],
    }));
    data.incidents = incidents;
  });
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
  service: "inventory",
  root: "postgresql/shop",
  kind: "slow",
  since: Date.parse("2026-03-01T14:32Z"),
  until: null,
  services: ["inventory", "orders", "gateway"],
  calls: [
    ["gateway", "orders"],
    ["orders", "inventory"],
    ["inventory", "postgresql/shop"],
  ],
  text: "inventory: `SELECT <b>stock</b>, '09:00 UTC'` in postgresql/shop went from 4 ms to 310 ms at 14:32 UTC. It accounts for 96 % of the added latency of orders and gateway.",
};
