// Incidents, the map and error budgets, with invented answers of the API. The browser's time zone is UTC+05:30.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { assertAccessible, loaded, page, rewrite, tabTo } from "./browser.mjs";
import { MINUTE, SHOP, SLOW_DATABASE, endedIncident, invent } from "./invented.mjs";
import { startServer } from "./server.mjs";

const server = await startServer({});
after(() => server.stop());

const open = (path = "") => page.goto(server.url + path);
const nodeNames = () => page.locator(".map-node strong").allInnerTexts();
const focusedName = () => page.locator(".map-node:focus strong").innerText();
const callRows = () => page.getByRole("group", { name: "Calls on the map" }).locator("tbody tr");

const verdict = () => page.innerText(".verdict strong");
const serviceRow = (name) => page.locator(".services tbody tr", { has: page.getByRole("link", { name, exact: true }) });

/** Each alert is the service, the severity and the annotations of a burning error budget. */
function inventAlerts(...all) {
  const rules = all.map(([service, severity, annotations], i) => {
    const labels = { alertname: "ErrorBudgetBurn", service_name: service, slo: "latency", severity };
    annotations = { summary: `${service} is using up its error budget`, ...annotations };
    const alerts = [{ state: "firing", labels, annotations, activeAt: new Date().toISOString(), value: "0.2" }];
    return { type: "alerting", name: "ErrorBudgetBurn", query: String(i), health: "ok", alerts };
  });
  return rewrite("rules*", (data) => (data.groups = [{ rules }]));
}

async function boxesOfNodes() {
  await loaded(".map-node");
  const boxes = await page.$$eval(".map-node", (nodes) =>
    nodes.map((node) => [node.querySelector("strong").textContent, node.getBoundingClientRect().toJSON()]),
  );
  for (const [i, [name, a]] of boxes.entries()) {
    const overlap = boxes
      .slice(i + 1)
      .find(([, b]) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom);
    assert.equal(overlap?.[0], undefined, `${name} overlaps another node`);
  }
  return Object.fromEntries(boxes);
}

test("an incident has code as code, and times in the zone of the graphs", async () => {
  await invent(SHOP, [SLOW_DATABASE, endedIncident("b2", 30)]);
  await open();
  assert.equal(await verdict(), "1 ongoing incident, 1 ended incident");
  const [first, second] = await page.locator(".sentence strong").allInnerTexts();
  assert.match(first, /310\sms at Mar 1, 20:02\.$/);
  assert.equal(second, "assistant: Requests began to fail at Feb 28, 05:20.");
  assert.equal(await page.innerText(".sentence code"), "SELECT <b>stock</b>, '09:00 UTC'");

  await open("?tz=utc");
  assert.match(await page.innerText(".sentence strong"), /at Mar 1, 14:32\.$/);
});

test("the overview has rates and the means of its sparklines, and does not ask for calls", async () => {
  await invent(SHOP, [SLOW_DATABASE]);
  const [request] = await Promise.all([page.waitForRequest("**/api/v1/services*"), open()]);
  assert.equal(new URL(request.url()).searchParams.get("calls"), "false");
  await loaded(".services");
  const cells = await serviceRow("worker").locator("td:has(.sparkline)").allInnerTexts();
  assert.match(cells.join("|"), /^2(\.\d+)?\/s\|0\s%\|12\sms$/);
  assert.equal(await page.getAttribute('.incident a[title="database"]', "href"), "map?focus=postgresql%2Fshop");
  assert.equal(await page.locator("header select").count(), 0);
});

test("a past range has the colours of its incidents, and not those of present alerts", async () => {
  await inventAlerts(["orders", "critical"]);
  await invent(SHOP, [endedIncident("b2", 150)]);
  await open("?from=now-3h&to=now-2h");
  assert.equal(await verdict(), "1 incident");
  assert.equal(await page.locator(".verdict .dot.bad:not(.over)").count(), 1);
  assert.deepEqual(await page.locator(".services th:has(.dot.bad)").allInnerTexts(), ["gateway", "assistant"]);
  await page.getByRole("link", { name: "Map", exact: true }).click();
  assert.equal(await page.innerText(".map-node.root.bad strong"), "assistant");

  await open("?from=now-2h&to=now-1h");
  assert.equal(await verdict(), "Healthy");
  assert.equal(await page.locator(".dot.bad, .alert").count(), 0);
});

test("a range is not healthy until all of its data has arrived and been examined", async () => {
  const ago = (minutes) => Date.now() - minutes * MINUTE;
  const unexamined = "Not fully examined for incidents";
  for (const [examination, headline, notice] of [
    [{ examinedTo: null }, unexamined, /has not been examined/],
    [{ examinedTo: ago(20) }, unexamined, /only up to/],
    [{ pending: [[ago(90), ago(30)]] }, unexamined, /is still being examined/],
    [{ problem: "the search fails" }, unexamined, /may go unnoticed: the search fails\./],
    [
      { missingData: [{ region: "eu-1", since: ago(20), until: ago(10) }] },
      "No incident found, but data is missing",
      /Data from eu-1 was missing from/,
    ],
    [{ pending: [[ago(300), ago(240)]] }, "Healthy", /^$/],
  ]) {
    await invent(SHOP, [], examination);
    await open();
    assert.equal(await verdict(), headline);
    assert.match((await page.locator("main > .message").allInnerTexts()).join(), notice);
  }
});

test("past incidents are listed, and a withdrawn one says why on its page", async () => {
  const revisions = [{ at: Date.now(), text: "It is withdrawn: it was no incident." }];
  const widespread = { isWidespread: true, root: "eu-1", text: "eu-1: 2 services began to fail." };
  const withdrawn = endedIncident("c3", 3000, { state: "withdrawn", revisions });
  await invent(SHOP, [SLOW_DATABASE, endedIncident("b2", 2000, widespread), withdrawn]);
  await open("?from=now-5m");
  await page.getByRole("link", { name: "Incidents", exact: true }).click();
  await loaded(".recorded");
  assert.deepEqual(await page.locator(".recorded .state").allInnerTexts(), ["ongoing", "ended", "withdrawn"]);
  await assertAccessible();

  await page.getByRole("link", { name: /Incident c3/ }).click();
  await page.locator(".message", { hasText: "it was no incident" }).waitFor();
  assert.match(await page.getByRole("group", { name: "Revisions of the incident" }).innerText(), /no incident/);
  const [from, to] = ["from", "to"].map((name) => Date.parse(new URL(page.url()).searchParams.get(name)));
  assert.ok(from < withdrawn.since && withdrawn.until < to && to - from < 60 * MINUTE, page.url());

  await page.goBack();
  await page.getByRole("link", { name: /Incident b2/ }).click();
  const root = page.locator(".incident-facts div", { hasText: "Root" });
  assert.match(await root.innerText(), /eu-1$/);
  assert.equal(await root.getByRole("link").count(), 0);
});

test("alerts are listed under their incident", async () => {
  const linked = { incident_id: SLOW_DATABASE.id, incident: SLOW_DATABASE.text };
  await inventAlerts(["orders", "critical", linked], ["gateway", "warning", linked], ["worker", "warning"]);
  await invent(SHOP, [SLOW_DATABASE]);
  async function assertAlertsOf(selector, ...services) {
    await loaded(selector);
    const titles = await page.locator(`${selector} .alert > div > a`).allInnerTexts();
    assert.deepEqual(
      titles.map((title) => title.split(" ")[0]),
      services,
    );
  }
  await open();
  await assertAlertsOf(".incident", "orders", "gateway");
  await assertAlertsOf('[aria-label="Alerts and budgets"]', "worker");
  await page.getByRole("link", { name: "Alerts", exact: true }).click();
  await assertAlertsOf('[aria-label^="Alerts of incident"]', "orders", "gateway");
  await page.getByRole("link", { name: `Incident ${SLOW_DATABASE.id}` }).click();
  await assertAlertsOf('section[aria-label="Alerts"]', "orders", "gateway");
});

test("an incident leads to its path on the map, and to its services", async () => {
  await invent(SHOP, [SLOW_DATABASE]);
  await open();
  await page.getByRole("link", { name: "Show on the map" }).click();
  await loaded(".map-node");
  assert.deepEqual(await nodeNames(), ["gateway", "orders", "inventory", "postgresql/shop"]);
  assert.deepEqual(await page.locator(".map-tag").allInnerTexts(), ["affected", "affected", "affected", "root"]);

  await page.locator(".incident").getByRole("link", { name: "orders" }).click();
  await page.getByRole("heading", { name: "orders" }).waitFor();
  await loaded(".sentence");
  const names = (side) =>
    page
      .getByRole("group", { name: `${side} of the service` })
      .locator("tbody th")
      .allInnerTexts();
  assert.deepEqual(await names("Callers"), ["gateway", "worker"]);
  assert.match(
    (await names("Dependencies")).join(),
    /^inventory,api\.example\.com\s+\(foreign host\),jobs\s+\(queue\)$/,
  );
});

test("the map has callers left of their callees despite a cycle, and its table has every call", async () => {
  await invent(SHOP, [SLOW_DATABASE]);
  await open("map");
  const boxes = await boxesOfNodes();
  const notLeftToRight = SHOP.filter(([caller, callee]) => boxes[caller].right >= boxes[callee].left);
  assert.deepEqual(notLeftToRight, [
    ["worker", "orders"],
    ["inventory", "inventory"],
  ]);
  assert.equal(await page.locator(".map-calls .marked").count(), 3);
  assert.equal(await callRows().count(), SHOP.length);
  assert.match(await callRows().first().innerText(), /gateway\s+orders\s+postgresql\/shop/);
  await assertAccessible();
});

test("the map cuts off no name and no figure", async () => {
  const long = "WWW-customer-notification-preferences-synchronisation-worker";
  await invent([...SHOP, ["gateway", long], [long, "inventory"], [`${long}-2`, `${long}-2`]], [SLOW_DATABASE]);
  await open("map");
  assert.ok(long in (await boxesOfNodes()));
  const cutOff = await page.$$eval(".map-node :is(strong, small)", (all) =>
    all.filter((text) => text.scrollWidth > text.clientWidth).map((text) => text.textContent),
  );
  assert.deepEqual(cutOff, []);
});

test("the keyboard moves through the map, and shows the neighbours of a node", async () => {
  await invent(SHOP);
  await open("map?search=or");
  await page.getByRole("combobox", { name: "Part of the map" }).selectOption("Everything");
  await tabTo(".map-node");
  assert.equal(await focusedName(), "gateway");
  for (const key of ["ArrowRight", "ArrowDown", "Enter"]) await page.keyboard.press(key);
  await loaded(".map-node[aria-current=true]");
  assert.equal(await focusedName(), "orders");
  assert.deepEqual((await nodeNames()).sort(), ["api.example.com", "gateway", "inventory", "jobs", "orders", "worker"]);
  await page.keyboard.press("Tab");
  assert.equal(await page.locator(".map-node:focus").count(), 0);
});

test("a map of 200 services begins with the incident, thins out its lines, and can be searched", async () => {
  const name = (number) => `service-${String(number % 200).padStart(3, "0")}`;
  const calls = Array.from({ length: 200 }, (_, i) => [1, 2, 3, 4, 5].map((j) => [name(i), name(5 * i + j)])).flat();
  await invent([...SHOP, ...calls], [SLOW_DATABASE]);
  await open("map");
  assert.equal(Object.keys(await boxesOfNodes()).length, 4);

  await page.getByRole("combobox", { name: "Part of the map" }).selectOption("Everything");
  await page.getByText(/The map draws 2\d\d of 1,010 connections/).waitFor();
  assert.equal(Object.keys(await boxesOfNodes()).length, 209);
  await page.locator(".map-node", { hasText: "service-123" }).hover();
  await page.waitForFunction(() => document.querySelectorAll(".map-calls .pointed").length === 10);

  await page.getByRole("searchbox", { name: "Search the map" }).fill("service-123");
  await page.getByText("11 of 209 nodes, 10 connections").waitFor();
  assert.equal(await callRows().count(), 10);
});

test("a large map without an incident begins with its busiest connections", async () => {
  const calls = Array.from({ length: 200 }, (_, i) => [`caller-${i}`, `callee-${i}`, i + 1]);
  await invent(calls, []);
  await open("map");
  await page.getByText("48 of 400 nodes, 24 connections").waitFor();
  assert.ok((await nodeNames()).includes("callee-199"));
});

test("a burning budget is one row with its window, and colours the dot of its service", async () => {
  await inventAlerts(["orders", "warning", { window: "1d" }], ["orders", "critical", { window: "1h" }]);
  await invent(SHOP);
  await open();
  await loaded(".services .dot.bad");
  assert.match((await page.locator(".alert").allInnerTexts()).join("|"), /^critical[^|]*1h window[^|]*$/);
});

test("the figures of a budget add up, and a derived objective says so", async () => {
  const objective = { service: "orders", slo: "latency", target: 99, within: "1s500ms", isDerived: true };
  const figures = { requests: 375, seenSpans: 375, bad: 3, budget: 3.75, remaining: 0.75 };
  await rewrite("slos", (data) => (data.objectives = [{ ...objective, ...figures }]));
  await open("alerts");
  const row = await page.innerText(".budgets tbody tr");
  assert.match(row, /within 1\.5\ss \(derived from the service's own history\)\s+375\s+3\s+3\.75\s+latency\s+20\s%/);
});

test("no two lines of a graph have the same colour", async () => {
  const query = Array.from({ length: 20 }, (_, i) => `label_replace(vector(${i}), "line", "${i}", "", "")`).join(
    " or ",
  );
  await open(`query?${new URLSearchParams({ "g0.expr": query })}`);
  await loaded(".legend .swatch");
  const colors = await page.$$eval(".legend .swatch", (all) => all.map((one) => getComputedStyle(one).backgroundColor));
  assert.equal(new Set(colors).size, 20);
});
