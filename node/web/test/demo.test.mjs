// The web UI with the data of `--demo`, in which `payment` has had a bad version in eu-west-1 for 20 minutes.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, request } from "node:http";
import { after, test } from "node:test";
import { assertAccessible, loaded, page, rewrite, tabTo } from "./browser.mjs";
import { startServer, until } from "./server.mjs";

const CALLS = "llm_traces_span_metrics_calls_total";
const RATE = `sum by (region) (rate(${CALLS}[2m]))`;
const PAYMENT = '.incident a[href$="name=payment"]';

const search = (parameters) => `?${new URLSearchParams(parameters)}`;
const parameter = (url, name) => new URL(url).searchParams.get(name);

const server = await startServer(
  {
    web_ui: {
      trace_url: "http://traces.test/trace/{trace}?uiFind={span}",
      logs_url: "http://logs.test/?service={service}&from={start_ms}&to={end}",
    },
    query: { log_slower_than: "1ns" },
  },
  "--demo",
);
after(() => server.stop());
await until("the past hour has arrived", async () => {
  const query = `count(sum by (region) (increase(${CALLS}{service_name="payment"}[1m] offset 1m)) > 0) == 2`;
  const { data } = await (await fetch(`${server.url}api/v1/query${search({ query })}`)).json();
  return data?.result.length;
});
let incident;
await until("the past hour has been examined, and the incident has reached the callers", async () => {
  const { data } = await (await fetch(`${server.url}api/v1/incidents`)).json();
  incident = data?.incidents[0];
  return incident?.services.length === 3 && !data.examination.pending.length;
});

const open = (path = "") => page.goto(server.url + path);

async function assertOpensTrace(action) {
  await page.context().route("http://traces.test/**", (route) => route.fulfill({ body: "A trace" }));
  const [viewer] = await Promise.all([page.context().waitForEvent("page"), action()]);
  await viewer.waitForURL(/^http:\/\/traces\.test\/trace\/[0-9a-f]{32}\?uiFind=[0-9a-f]{16}$/);
  await viewer.close();
}

test("three clicks lead from the overview to a trace of the incident", async () => {
  await open();
  await page.click(PAYMENT);
  assert.match(await page.innerText("a.cause"), /eu-west-1.*2\.4\.0[^]*\d requests/);
  await page.click("a.cause");
  await loaded("a.cause[aria-current=true]");
  await assertOpensTrace(() => page.locator("a.graph-point").last().click());
});

test("the keyboard alone leads to a trace", async () => {
  await open();
  for (const link of [PAYMENT, "a.cause"]) {
    await tabTo(link);
    await page.keyboard.press("Enter");
  }
  await tabTo(".exemplars a");
  await assertOpensTrace(() => page.keyboard.press("Enter"));
});

test("the start page has the cost and tokens of each model, and marks sampled services", async () => {
  await open();
  const row = page.getByRole("group", { name: "Calls and tokens by model" }).getByRole("row", { name: /small-model/ });
  assert.match(await row.innerText(), /\$\d[^]*\dk[^]*\d\s+ms/);
  const marked = page.locator(".services tbody tr", { hasText: "≈" });
  assert.deepEqual(await marked.locator("th").allInnerTexts(), ["catalog"]);
});

test("a service has its quantiles, a heatmap, and its bad instances first", async () => {
  await open("service?name=payment");
  for (const name of ["p50", "p95", "p99", "mean"])
    await page.getByRole("group", { name: "Latency", exact: true }).getByRole("button", { name }).waitFor();
  await page.getByRole("button", { name: "Table of Latency heatmap" }).click();
  await page.getByRole("columnheader", { name: /ms to [\d.]+\ss/ }).waitFor();
  assert.match(await page.innerText(".heatmap-scale"), /0[^]*\d\/s/);
  const first = page.getByRole("group", { name: "Requests by instance" }).locator("tbody tr").first();
  assert.match(await first.innerText(), /payment-\S+[^]*eu-west-1\s+2\.4\.0/);
});

test("the demo's incident runs through three services to payment", async () => {
  await open();
  assert.match(await page.innerText(".sentence"), /^payment: .*2\.4\.0[^]*checkout/);
  await page.getByRole("link", { name: "Show on the map" }).first().click();
  await loaded(".map-node");
  assert.deepEqual(await page.locator(".map-node strong").allInnerTexts(), ["frontend", "checkout", "payment"]);
});

test("an incident's page has its impact, graphs, path and changes, and links to the logs of its time", async () => {
  await open(`incident?id=${incident.id}`);
  assert.match(await page.innerText(".incident-facts"), /Root\s+payment\s+Total impact\s+[\d.,k]+ failed requests/);
  await page.getByRole("region", { name: "Graphs of payment" }).locator(".of-incident").first().waitFor();
  assert.match(
    await page.innerText(".incident-path"),
    /^payment is called by checkout\s+checkout is called by frontend$/,
  );
  const changes = await page.getByRole("group", { name: "Changes of the incident" }).innerText();
  assert.match(changes, /payment\s+[\d.]+\s% → [\d.]+\s% failed\s+requests\s.*eu-west-1\s+since/);

  const logs = await page.getByRole("link", { name: "Logs of payment" }).getAttribute("href");
  assert.equal(parameter(logs, "service"), "payment");
  assert.ok(parameter(logs, "from") < incident.since && incident.since < parameter(logs, "to") * 1000, logs);
  await page.getByRole("link", { name: "Open payment" }).click();
  assert.match(await page.innerText(".service-changes:has(.bad)"), /% of requests in .*eu-west-1 failed since/);
  assert.match(await page.getAttribute(".service-head .external", "href"), /^http:\/\/logs\.test\/\?service=payment&/);
});

test("a service's client spans are its dependencies, and not its requests", async () => {
  await open("service?name=checkout");
  const calls = page.getByRole("group", { name: "Calls to dependencies by operation" });
  assert.match(await calls.getByRole("row", { name: /Payment\/Charge/ }).innerText(), /payment[^]*\d\sms →/);
  await loaded(".operations a");
  assert.deepEqual(await page.locator(".operations a").allInnerTexts(), ["Checkout/PlaceOrder"]);
});

test("a filter recomputes the causes", async () => {
  await rewrite("causes*", (data, query) => {
    const [cause] = data.causes;
    if (query.get("match")?.includes("eu-west-1")) data.causes = [{ ...cause, labels: { instance: "payment-7" } }];
  });
  await open("service?name=payment&is.region=eu-west-1");
  assert.match(await page.innerText(".filtered-causes"), /instance payment-7/);
  await page.locator("a.cause", { hasText: "eu-west-1" }).first().waitFor();
});

test("a cause without labels is left out, and an instance does not become a filter", async () => {
  await rewrite("causes*", (data) => {
    const cause = { ...data.causes[0], implied: {}, outcome: {}, share: 1 };
    data.causes = [
      { ...cause, kind: "slow", labels: {}, meanMs: 40, earlierMeanMs: 12.0004 },
      { ...cause, kind: "failures", labels: { instance: "payment-7", region: "eu-west-1" } },
    ];
  });
  await open("service?name=payment");
  await loaded(".cause");
  assert.equal(await page.locator(".cause").count(), 1);
  assert.match(await page.getAttribute("a.cause", "href"), /^service\?name=payment&is\.region=eu-west-1$/);
});

for (const [view, path, selector] of [
  ["start", "", PAYMENT],
  ["service", "service?name=payment", "a.graph-point"],
  ["incident", `incident?id=${incident.id}`, "a.graph-point"],
  ["map", "map", ".map-node.root"],
  ["models", "models", ".usage-graphs canvas"],
  ["alerts", "alerts", ".card"],
  ["query", `query${search({ "g0.expr": RATE, "g1.expr": "up" })}`, ".cm-content"],
  ["cardinality", "cardinality", "tbody a"],
  ["cluster", "cluster", "canvas"],
  ["audit", "audit", ".pager"],
]) {
  test(`axe-core finds nothing in the view "${view}", and its text has no field name`, async () => {
    await open(path);
    await loaded(selector);
    assert.doesNotMatch(await page.innerText("main"), /\b[a-z]+[A-Z][a-z]+\w*|undefined|NaN/);
    await assertAccessible();
  });
}

test("the cluster's view shows the ingest rate, the disk, and the memory by consumer", async () => {
  await open("cluster");
  const usage = (name) => page.getByRole("group", { name, exact: true });
  await usage("Ingest rate")
    .getByText(/\dk? spans\/s/)
    .waitFor();
  for (const name of ["Memory", "Disk"])
    await usage(name)
      .getByText(/\d\s[MGT]iB of [\d,.]+\s[MGT]iB/)
      .waitFor();
  const memory = page.getByRole("region", { name: "Memory" });
  const row = memory.getByRole("row", { name: /RocksDB's block cache/ });
  assert.match(await row.first().innerText(), /\d\s%\s+[\d,.]+\s[MG]iB$/);
  await memory.locator("canvas").waitFor();
  const tenants = page.getByRole("region", { name: "Tenants" });
  assert.match(await tenants.getByRole("row", { name: /^default/ }).innerText(), /[1-9][\d.]*\s%/);
});

test("a copied link has fixed times", async () => {
  await open("service?name=payment&from=now-15m&region=eu-west-1");
  await page.getByRole("button", { name: "Copy link" }).click();
  await page.getByRole("button", { name: "Copied" }).waitFor();
  const link = await page.evaluate(() => navigator.clipboard.readText());
  const [from, to] = ["from", "to"].map((name) => Date.parse(parameter(link, name)));
  assert.equal(Math.round((to - from) / 60_000), 15);
  assert.ok(Math.abs(Date.now() - to) < 120_000, link);
  assert.deepEqual([parameter(link, "name"), parameter(link, "region")], ["payment", "eu-west-1"]);
});

test("links made for Prometheus open their queries, also behind a proxy with a path prefix", async (t) => {
  const proxy = createServer((incoming, outgoing) => {
    const [, path] = incoming.url.split(/^\/behind\/proxy\//);
    if (path === undefined) return outgoing.writeHead(404).end();
    const { method, headers } = incoming;
    const forward = (reply) => reply.pipe(outgoing.writeHead(reply.statusCode, reply.headers));
    incoming.pipe(request(server.url + path, { method, headers }, forward).on("error", () => outgoing.destroy()));
  });
  await once(proxy.listen(0, "localhost"), "listening");
  t.after(() => proxy.close().closeAllConnections());
  const prefix = `http://localhost:${proxy.address().port}/behind/proxy/`;

  const end = new Date(Date.now() - 600_000).toISOString().slice(0, 19);
  const times = { "g0.range_input": "30m", "g0.end_input": end.replace("T", " ") };
  await page.goto(`${prefix}graph${search({ "g0.expr": RATE, "g0.tab": 0, ...times, "g1.expr": "vector(7)" })}`);
  await page.getByRole("button", { name: 'A: {region="eu-west-1"}' }).waitFor();
  assert.equal(await page.getByRole("textbox", { name: "Query B" }).innerText(), "vector(7)");
  assert.equal(parameter(page.url(), "to"), `${end}Z`);
  assert.equal(Date.parse(`${end}Z`) - Date.parse(parameter(page.url(), "from")), 1_800_000);

  await page.goto(`${prefix}query${search({ "g0.expr": "6 * 7", "g0.tab": "table" })}`);
  await page.getByRole("cell", { name: "42", exact: true }).waitFor();
  await page.getByRole("link", { name: "Services" }).click();
  await page.waitForSelector(PAYMENT);
  assert.equal(page.url(), prefix);
  await page.goto("about:blank");
});

test("the editor completes names, marks errors and formats; the result can be saved", async () => {
  await open("query");
  const editor = page.getByRole("textbox", { name: "Query A" });
  async function typeAnew(text) {
    await editor.press("Control+a");
    await page.keyboard.type(text);
  }
  async function complete(typed, offered) {
    await page.keyboard.type(typed);
    await page.locator(".cm-tooltip-autocomplete:not(.cm-tooltip-autocomplete-disabled)").getByText(offered).click();
  }

  await typeAnew("1 + info(up)");
  await page.getByText("Tributary does not have the function info").waitFor();
  assert.equal(await page.innerText(".cm-lintRange-error"), "info");
  await typeAnew("rate(up)");
  await page.getByText(/expected type matrix/).waitFor();
  assert.equal(await page.innerText(".cm-lintRange-error"), "up");

  await typeAnew("in");
  await page.getByRole("option", { name: /^increase/ }).waitFor();
  assert.equal(await page.getByRole("option", { name: /^info/ }).count(), 0);

  await typeAnew("count(");
  await complete("metrics_calls", CALLS);
  await complete("{service_n", "service_name");
  await complete('="paym', "payment");
  await editor.press("End");
  await page.keyboard.type(">bool 0");
  await page.getByRole("button", { name: "Format" }).click();
  const query = `count(${CALLS}{service_name="payment"}) > bool 0`;
  await editor.getByText(query).waitFor();
  await editor.press("Enter");
  await page.getByRole("link", { name: query }).waitFor();
  assert.equal(parameter(page.url(), "g0.expr"), query);

  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("button", { name: "CSV" }).click(),
  ]);
  assert.match(await readFile(await download.path(), "utf8"), /^time,\{\}\r\n[^]*Z,1\r\n/);
});

test("a query says what it read, and which label kept it from the aggregates", async () => {
  const query = `sum by (span_name) (rate(${CALLS}[2m]))`;
  // This server considers every query slow, so those of its rules soon displace any other.
  let kept;
  await until("the query is listed as slow", async () => {
    const end = Math.floor(Date.now() / 1000);
    await fetch(`${server.url}api/v1/query_range${search({ query, start: end - 3600, end, step: 60 })}`);
    const { data } = await (await fetch(`${server.url}api/v1/status/slow_queries`)).json();
    return (kept = data.queries.find((slow) => slow.query === query));
  });
  await rewrite("status/slow_queries", (data) => (data.queries = [kept]));

  await open(`query${search({ "g0.expr": RATE, "g1.expr": query })}`);
  const result = page.getByRole("region", { name: "Result" });
  await result.getByText(/^What query A read/).click();
  await result.getByText(/answered from aggregates, of which \d+ matched.*decoded [\d,]+ windows/).waitFor();
  await result.getByText(/^What query B read/).click();
  await result.getByText(/The label span_name kept this selector from the aggregates/).waitFor();

  const slow = page.locator(".slow-query");
  await slow.locator("summary").click();
  await slow.getByText(/It came from \/api\/v1\/query_range, for a range of 60\smin/).waitFor();
  await assertAccessible();
});

test("a lagging region is named, and sums end instead of dropping", async () => {
  const lateTo = Date.now() - 7 * 60_000;
  await rewrite("status/regions", (data) => {
    data.complete_to_ms = data.regions.find(({ region }) => region === "eu-west-1").complete_to_ms = lateTo;
  });
  await rewrite("status/edges", ({ edges }) => {
    Object.assign(
      edges.find(({ region }) => region === "eu-west-1"),
      { connected: false, complete_to_ms: lateTo },
    );
  });
  await open("cluster");
  await page.getByText(/in eu-west-1 is unreachable, and lagging by \d\smin/).waitFor();
  await page.locator("pre", { hasText: "tributary health --strict" }).waitFor();

  await open("service?name=payment");
  await page.getByText(/eu-west-1 is lagging by \d\smin: its spans wait at the edge/).waitFor();
  const graph = page.locator(".graph").first();
  await graph.locator(".graph-missing").waitFor();
  await graph.getByRole("button", { name: /^Table/ }).click();
  assert.equal(await graph.locator("td").first().innerText(), "missing");

  await page.getByRole("combobox", { name: "Region" }).selectOption({ label: "us-east-1" });
  await page.waitForFunction(() => !document.querySelector(".late, .graph-missing"));
});
