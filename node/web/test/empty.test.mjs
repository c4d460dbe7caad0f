// The web UI of a server that begins without data. It has the Collector's names, and no viewer for traces.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, test } from "node:test";
import { assertAccessible, loaded, page, rewrite } from "./browser.mjs";
import { sendSpans, startServer, until } from "./server.mjs";

const SERVICE = `<img src=x onerror=alert(1)>"} or {a="\\&b=#`;
const OPERATION = `</script><img src=x>'.*(\${1}`;

const server = await startServer({
  span_metric_names: "otel",
  edge: { dimensions: ["deployment.environment.name", "service.namespace"] },
});
after(() => server.stop());

test("the web UI reports a rejected request and the first span, and then shows its service", async () => {
  await page.goto(server.url);
  await page.getByText("Waiting for the first span").waitFor();
  await fetch(server.otlpUrl, { method: "POST", body: "not a span" });
  await page.getByText("1 request rejected: the Content-Type has to be").waitFor();
  await assertAccessible();

  execFileSync("sh", ["-c", await page.locator("pre", { hasText: "curl" }).innerText()], { stdio: "pipe" });
  await page.getByText(/1 span received; the graph follows in \d+ s/).waitFor();
  await page.locator("table").getByRole("link", { name: "hello" }).waitFor();
});

test("hostile names stay text, in all views and with the Collector's names", async () => {
  async function assertShownAsText(locator) {
    await locator.first().waitFor();
    await loaded("main");
    assert.deepEqual(await page.locator("main :is(img, script, [role=alert])").allInnerTexts(), []);
  }
  const everyTenSeconds = Array.from({ length: 60 }, (_, i) => Date.now() - (i + 2) * 10_000);
  await sendSpans(server, SERVICE, OPERATION, everyTenSeconds);
  const service = page.locator("table").getByRole("link", { name: SERVICE });
  await page.goto(server.url);
  await assertShownAsText(service);
  await page.goto(`${server.url}cardinality`);
  await assertShownAsText(service);
  await page.getByRole("link", { name: "Services" }).click();
  await page.getByRole("columnheader", { name: "Requests" }).waitFor();
  await assertShownAsText(service);
  await service.click();
  await assertShownAsText(page.getByRole("heading", { name: SERVICE }));
  await assertShownAsText(page.locator("table").getByText(OPERATION));

  await page.locator(".exemplars a", { hasText: OPERATION }).first().click();
  await page.getByText("web_ui.trace_url").waitFor();

  await page
    .getByRole("link", { name: /^Query of/ })
    .first()
    .click();
  await assertShownAsText(page.getByRole("textbox").getByText("traces_span_metrics_calls_total"));
  await page.getByText("1 series").waitFor();
  assert.doesNotMatch(page.url(), /llm_/);
});

test("an environment or a namespace can be chosen once there is a choice", async () => {
  const ends = [Date.now() - 60_000];
  await sendSpans(server, "cart", "GET", ends, {
    "deployment.environment.name": "production",
    "service.namespace": "shop",
  });
  await sendSpans(server, "mail", "GET", ends, { "deployment.environment.name": "production" });
  await sendSpans(server, "trial", "GET", ends, { "deployment.environment.name": "staging" });
  await until("the spans have arrived", async () =>
    (await (await fetch(`${server.url}api/v1/services`)).text()).includes("trial"),
  );
  async function assertServicesAfter(selector, option, names) {
    await page.getByRole("combobox", { name: selector }).selectOption(option);
    await page.getByRole("region", { name: "All services" }).getByText(option).waitFor();
    await loaded(".services");
    assert.deepEqual(await page.locator(".services tbody th").allInnerTexts(), names);
  }
  // The choices of the last hour are still cached.
  await page.goto(`${server.url}?from=now-15m`);
  await assertServicesAfter("Environment", "production", ["cart", "mail"]);
  await assertServicesAfter("Namespace", "shop", ["cart"]);
  await assertAccessible();
  assert.match(await page.getAttribute(".services a", "href"), /environment_name=production&service_namespace=shop/);
});

test("rejected OTLP logs are named, and the verdict does not say Healthy", async () => {
  await fetch(server.otlpUrl.replace("/traces", "/logs"), {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify({ resourceLogs: [{ scopeLogs: [{ logRecords: [{}, {}] }] }] }),
  });
  await page.goto(server.url);
  await page.getByText("2 OTLP log records rejected.").waitFor();
  await page.getByRole("status").getByText("Data is being rejected").waitFor();
});

test("the page Cluster says why a destination gets no data", async (context) => {
  const destinations = { jaeger: { endpoint: server.url, protocol: "http" } };
  const forwarding = await startServer({ destinations, edge: { window: "1s", grace: "0s" } });
  context.after(async () => {
    // An open page would refresh itself from the stopped server, and its errors would fail the next test.
    await page.goto("about:blank");
    await forwarding.stop();
  });
  await sendSpans(forwarding, "shop", "GET /cart", [Date.now()]);
  await page.goto(`${forwarding.url}cluster`);
  await page.getByRole("row", { name: /jaeger wrong address: check its endpoint/ }).waitFor();
  await assertAccessible();
});

/** Opens the page Cluster with a copy of the server's core for each zone, and with the changes of that zone. */
async function openCluster(changesByZone, change) {
  const zones = Object.keys(changesByZone);
  await rewrite("status/cluster", (data) => {
    data.cores = zones.map((zone) => ({
      ...data.cores[0],
      name: `core-${zone}`,
      zone,
      round_trips_ms: Object.fromEntries(zones.filter((to) => to !== zone).map((to) => [`core-${to}`, 2])),
      ...changesByZone[zone],
    }));
    change?.(data);
  });
  await page.goto(`${server.url}cluster`);
  await loaded("[aria-label='All cores']");
}

const cellsOf = (table) => page.getByRole("group", { name: table }).locator("tbody :is(th, td)");
const plain = (texts) => texts.map((text) => text.replaceAll("\u00a0", " "));

test("the page Cluster shows each link between cores once, the faulty ones first", async () => {
  await openCluster({
    a: { round_trips_ms: { "core-b": 2, "core-c": 40 } },
    b: { faulty_links: { "core-c": null } },
    c: { faulty_links: { "core-b": "core-a", "core-d": null } },
    d: { round_trips_ms: { "core-b": 2 } },
  });
  const links = [
    ["core-b – core-c", "faulty, relayed through core-a", "2 ms"],
    ["core-c – core-d", "faulty, no relay", "–"],
    ["core-a – core-d", "no response", "–"],
    ["core-a – core-b", "ok", "2 ms"],
    ["core-a – core-c", "ok", "40 ms"],
    ["core-b – core-d", "ok", "2 ms"],
  ];
  assert.deepEqual(plain(await cellsOf("All links").allInnerTexts()), links.flat());
  await assertAccessible();
});

test("the page Cluster marks slow and reverted cores, and clocks that are wrong by more than 30 s", async () => {
  const edge = { name: "edge/one", region: "", connected: true, complete_to_ms: null, clock_offset_ms: 45_000 };
  await rewrite("status/edges", (data) => (data.edges = [edge]));
  await openCluster({
    a: { clock_offset_ms: 30_000, slow_cause: "disk", disk_latency_ms: 2000 },
    b: { clock_offset_ms: -300_000 },
    c: { reverted: true },
  });
  const marked = async (table) => plain(await cellsOf(table).locator(".warn").allInnerTexts());
  assert.deepEqual(await marked("All cores"), ["slow: disk", "5 min behind", "reverted"]);
  assert.deepEqual(await marked("All edges"), ["45 s ahead"]);
  await page.getByRole("row", { name: /^core-a .* 30\ss ahead 2\ss/ }).waitFor();
});

test("an unreachable core hides no other problem of the cluster", async () => {
  const degrading = [
    "The disk of core-a is much slower than the others.",
    "The data folder of core-b has gone back in time.",
    "Rules and alerts are 300 s behind the present.",
    "The link between core-a and core-b is broken or loses packets.",
  ];
  const diverged = "The replicas of these shards have diverged: 0.";
  const warning = "the clock of core-b is 300 s behind the cluster time: check its time synchronisation";
  await openCluster({ a: {}, b: {}, c: { problem: "it does not respond" } }, (data) => {
    const problems = ["The core core-c is unreachable.", ...degrading, diverged];
    data.health = { level: "unhealthy", accepts_writes: true, problems };
    data.warnings = [warning];
    data.shards[0].diverged = true;
  });
  const listed = (level) => page.locator(`.cluster-problem.${level} strong`).allInnerTexts();
  assert.deepEqual(await listed("bad"), ["core-c is unreachable: it does not respond.", diverged]);
  assert.deepEqual(await listed("warn"), [...degrading, `Warning: ${warning}.`]);
  await page.getByText(/^\d+ shards? with/).click();
  await page.getByRole("row", { name: /^0 diverged/ }).waitFor();
});
