import http from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { complete, open, photograph, serve } from "./browser.mjs";

const REFRESH_MS = 10_000;

/** The steps of one visit: what is done, and an element that the result has. */
const STEPS = {
  start: [() => {}, ".finding a"],
  service: [(page) => page.locator(".finding a").first().click(), "a.cause"],
  cause: [(page) => page.locator("a.cause", { hasText: "failures" }).first().click(), ".filter"],
  "filter removed": [(page) => page.locator(".filter").first().click(), "a.graph-point"],
  "split by operation": [(page) => page.getByLabel("Split by").selectOption("span_name"), "a.graph-point"],
  "operations by p95": [(page) => page.locator(".operations thead").getByText("p95").click(), ".operations td"],
  "back to the start": [(page) => page.locator("a.brand").click(), ".finding a"],
};

/** Runs in the page, and returns what was measured since the last call. */
function takeMeasurements() {
  const requests = performance.getEntriesByType("resource").map(({ duration, name }) => [duration, name]);
  performance.clearResourceTimings();
  return { requests, longestTaskMs: Math.max(0, ...probe.longTasks.splice(0)) };
}

let watched;

await serve({
  /** Begins just after a refresh, so that no answer to an earlier visit can be shared. */
  async visit(name) {
    await sleep(REFRESH_MS - (Date.now() % REFRESH_MS));
    const page = await open("");
    const steps = {};
    for (const [step, [act, selector]] of Object.entries(STEPS)) {
      await act(page);
      const ms = await complete(page, selector);
      steps[step] = { ms, ...(await page.evaluate(takeMeasurements)) };
      if (name) await photograph(page, `speed-${name}-${step.replaceAll(" ", "-")}`);
    }
    await page.context().close();
    return steps;
  },

  /** Keeps a page open. Each further viewer repeats its requests, later by its own part of the refresh interval. */
  async watch(path, viewers) {
    const page = await open(path);
    await complete(page, path ? "a.cause" : ".finding a");
    const agents = Array.from({ length: viewers - 1 }, () => new http.Agent({ keepAlive: true, maxSockets: 6 }));
    const state = (watched = { page, agents, requests: 0, failures: 0, isOpen: true });
    page.on("request", async (request) => {
      const headers = await request.allHeaders().catch(() => ({}));
      state.requests++;
      agents.forEach(async (agent, index) => {
        await sleep(((index + 1) / viewers) * REFRESH_MS);
        if (!state.isOpen) return;
        state.requests++;
        http
          .request(request.url(), { method: request.method(), headers, agent })
          .on("response", (response) => (state.failures += response.resume().statusCode !== 200))
          .on("error", () => state.failures++)
          .end(request.postData());
      });
    });
  },

  async counts() {
    return { requests: watched.requests, failures: watched.failures };
  },

  async close() {
    watched.isOpen = false;
    for (const agent of watched.agents) agent.destroy();
    await watched.page.context().close();
  },
});
