// The view of models. In the last 10 minutes, one team has made three times as many calls as in the 10 minutes before.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { assertAccessible, loaded, page } from "./browser.mjs";
import { administer } from "./cluster.mjs";
import { sendSpans, startServer, until } from "./server.mjs";

const MINUTE = 60_000;
const END = Math.floor(Date.now() / MINUTE) * MINUTE - MINUTE;
const START = END - 10 * MINUTE;

const server = await startServer({});
after(() => server.stop());

/** Sends calls with 100,000 input tokens each, which cost $1 at the price of `large`. */
function sendCalls(team, model, start, count) {
  const ends = Array.from({ length: count }, (_, i) => start + 1000 + (i * 10 * MINUTE) / count);
  const call = {
    "gen_ai.operation.name": "chat",
    "gen_ai.provider.name": "openai",
    "gen_ai.request.model": model,
    "gen_ai.usage.input_tokens": 100_000,
  };
  return sendSpans(server, "chat", `chat ${model}`, ends, { team }, call);
}

async function open(parameters = {}) {
  await page.goto(`${server.url}models?${new URLSearchParams({ from: START, to: END, ...parameters })}`);
  await loaded(".usage-graphs canvas");
}

const card = (name) => page.getByRole("region", { name, exact: true });
const cellsOf = (name, row) => card(name).getByRole("row", { name: row }).getByRole("cell").allInnerTexts();

test("without model calls, the view says how to get some", async () => {
  await page.goto(server.url);
  await page.getByRole("link", { name: "Models" }).click();
  await card("No model calls").getByText("instrument your model client").waitFor();
  await loaded("main");
  assert.doesNotMatch(await page.innerText("main"), /\$/);
});

test("a rise is attributed to the team that made more calls", async () => {
  const metrics = { dimensions: ["team"], prices: [{ model: "large", input: 10, output: 30 }] };
  await administer(server, "tenant apply -", JSON.stringify({ name: "default", metrics }));
  await sendCalls("search", "large", START - 10 * MINUTE, 10);
  await sendCalls("search", "large", START, 30);
  await sendCalls("support", "large", START - 10 * MINUTE, 10);
  await sendCalls("support", "large", START, 10);
  await until("all calls are counted", async () => {
    const query = "sum(increase(llm_traces_span_metrics_model_calls_total[1h])) == 60";
    const { data } = await (await fetch(`${server.url}api/v1/query?${new URLSearchParams({ query })}`)).json();
    return data?.result.length;
  });

  await open();
  await card("Change in cost").getByText("rose by 100 %, from $20.00 to $40.00").waitFor();
  const cells = await cellsOf("Change in cost", /team search/);
  assert.deepEqual(cells.slice(1), ["$10.00 → $30.00", "10 → 30", "$1.00 → $1.00"]);
});

test("the forecast of a new tenant averages only the time since its first tokens", async () => {
  await open();
  await card("This month").getByText("less than a week of data").waitFor();
  const text = await card("This month").innerText();
  const minutes = Number(/average of the last (\d+)\smin/.exec(text)[1]);
  assert.ok(minutes >= 21 && minutes < 30, text);

  const [spend, forecast] = [...text.matchAll(/\$([\d,.]+)/g)].map(([, amount]) => Number(amount.replaceAll(",", "")));
  const end = START - 10 * MINUTE + minutes * MINUTE;
  const date = new Date(end - 1);
  const remainingMinutes = (Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 1) - end) / MINUTE;
  assert.ok(Math.abs(spend + (60 / minutes) * remainingMinutes - forecast) < 1, text);
});

test("a model without a price is never free, in any grouping", async () => {
  await sendCalls("support", "unknown", START, 5);
  await open();
  await card("Model calls").getByRole("cell", { name: "no price" }).waitFor();
  assert.deepEqual((await cellsOf("Model calls", /^large/)).slice(0, 2), ["$40.00", "40"]);
  assert.deepEqual((await cellsOf("Model calls", /^unknown/)).slice(0, 2), ["no price", "5"]);
  await card("Model calls").getByText("tributary ctl price import").waitFor();
  await card("This month").getByText("tokens of unknown").waitFor();
  assert.match(await card("This month").innerText(), /at least \$/);

  await page.getByRole("combobox", { name: "Group by" }).selectOption("team");
  await loaded('[aria-label="Calls and tokens by team"]');
  assert.equal((await cellsOf("Model calls", /^search/))[0], "$30.00");
  assert.equal((await cellsOf("Model calls", /^support/))[0], "at least $10.00");
  await assertAccessible();
});
