// Incidents, the map and error budgets, with invented answers of the API. The browser's time zone is UTC+05:30.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { assertAccessible, loaded, page, rewrite, tabTo } from "./browser.mjs";
import { SHOP, SLOW_DATABASE, invent } from "./invented.mjs";
import { startServer } from "./server.mjs";

const server = await startServer({});
after(() => server.stop());

const open = (path = "") => page.goto(server.url + path);
const nodeNames = () => page.locator(".map-node strong").allInnerTexts();
const focusedName = () => page.locator(".map-node:focus strong").innerText();
const callRows = () => page.getByRole("group", { name: "Calls on the map" }).locator("tbody tr");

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

test("ongoing incidents come first, with code as code and times in the zone of the graphs", async () => {
  const ended = { ...SLOW_DATABASE, until: SLOW_DATABASE.since + 600_000, text: "It began at 2026-02-27 23:50 UTC." };
  await invent(SHOP, [ended, SLOW_DATABASE]);
  await open();
  await page.getByRole("status").getByText("1 incident").waitFor();
  const [first, second] = await page.locator(".sentence strong").allInnerTexts();
  assert.match(first, /310\sms at Mar 1, 20:02\.$/);
  assert.equal(second, "It began at Feb 28, 05:20.");
  assert.equal(await page.innerText(".sentence code"), "SELECT <b>stock</b>, '09:00 UTC'");

  await open("?tz=utc");
  assert.match(await page.innerText(".sentence strong"), /at Mar 1, 14:32\.$/);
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
  await page.getByText(/The map draws 2\d\d of 1,010 calls/).waitFor();
  assert.equal(Object.keys(await boxesOfNodes()).length, 209);
  await page.locator(".map-node", { hasText: "service-123" }).hover();
  await page.waitForFunction(() => document.querySelectorAll(".map-calls .pointed").length === 10);

  await page.getByRole("searchbox", { name: "Search the map" }).fill("service-123");
  await page.getByText("11 of 209 nodes, 10 calls").waitFor();
  assert.equal(await callRows().count(), 10);
});

test("a burning budget is one row with its window, and colours the dot of its service", async () => {
  const burn = (severity, window) => {
    const labels = { alertname: "ErrorBudgetBurn", service_name: "orders", slo: "latency", severity };
    const annotations = { summary: "orders is using up its error budget", window };
    const alerts = [{ state: "firing", labels, annotations, activeAt: new Date().toISOString(), value: "0.2" }];
    return { type: "alerting", name: "ErrorBudgetBurn", query: severity, health: "ok", alerts };
  };
  await rewrite("rules*", (data) => (data.groups = [{ rules: [burn("warning", "1d"), burn("critical", "1h")] }]));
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
