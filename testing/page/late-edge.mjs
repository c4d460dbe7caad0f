import { complete, open, photograph, serve, textsOf } from "./browser.mjs";

const SHOP = "service?name=shop&from=now-30m&compare=traffic";
const PICTURED = { start: "", shop: SHOP, pay: "service?name=pay" };
const pages = {};
/** The latest answer to each question, whatever its time range was. */
const answers = new Map();

function recordAnswers(page, name) {
  page.on("response", async (response) => {
    const { pathname, search, searchParams } = new URL(response.url());
    if (!/\/(query_range|services)$/.test(pathname)) return;
    const isEarlier = searchParams.get("end") * 1000 < Date.now() - 600_000;
    const body = await response.json().catch(() => undefined);
    const question = [name, pathname, searchParams.get("query"), isEarlier].join();
    if (body) answers.set(question, { path: pathname + search, data: body.data });
  });
}

/** The cells of each graph of the request rate, by title. The newest row comes first. */
function readTables(page) {
  return page.evaluate(() => {
    const cells = (row) => [...row.cells].map((cell) => cell.textContent);
    const tables = [...document.querySelectorAll(".graph-table")];
    return Object.fromEntries(
      tables.map((table) => [table.closest(".graph").ariaLabel, [...table.querySelectorAll("tbody tr")].map(cells)]),
    );
  });
}

await serve({
  /** The pages stay open, and are never reloaded. */
  async open() {
    for (const [name, path] of Object.entries({ ...PICTURED, tables: SHOP })) {
      pages[name] = await open(path, (page) => recordAnswers(page, name));
      await complete(pages[name], path ? ".graph canvas" : ".verdict");
    }
    for (const title of ["Requests", "eu", "us"])
      await pages.tables.getByRole("button", { name: `Table of ${title}`, exact: true }).click();
  },

  async look() {
    return {
      tables: await readTables(pages.tables),
      verdict: await textsOf(pages.start, ".verdict strong"),
      findings: await textsOf(pages.start, ".finding"),
      causes: [...(await textsOf(pages.shop, "a.cause")), ...(await textsOf(pages.pay, "a.cause"))],
      notes: await textsOf(pages.shop, ".late"),
      hatched: await pages.shop
        .locator(".graph:has(.graph-missing)")
        .evaluateAll((graphs) => graphs.map((graph) => graph.ariaLabel)),
    };
  },

  async photograph(moment) {
    for (const name of Object.keys(PICTURED)) await photograph(pages[name], `late-edge-${name}-${moment}`);
  },

  answers: async () => [...answers.values()],
});
