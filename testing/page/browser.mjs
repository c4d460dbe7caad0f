// The other end of browsing.py: Chromium, and a loop that answers each line of its input with a line of JSON.
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const { chromium } = createRequire(new URL("../../web/", import.meta.url))("playwright-core");
const [address, pictures] = process.argv.slice(2);
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium" });

export async function serve(functions) {
  for await (const line of createInterface({ input: process.stdin })) {
    const [name, ...parameters] = JSON.parse(line);
    const answer = await functions[name](...parameters).then(
      (result) => ({ result }),
      (error) => ({ error: error.stack }),
    );
    console.log(JSON.stringify(answer));
  }
  await browser.close();
  process.exit();
}

/** Opens a view with an empty cache. `prepare` gets the page before it loads. */
export async function open(path, prepare) {
  const context = await browser.newContext({ viewport: { width: 1400, height: 1000 } });
  const page = await context.newPage();
  await page.addInitScript(instrument);
  await prepare?.(page);
  await page.goto(address + path, { waitUntil: "commit" });
  return page;
}

/**
 * Waits until the page has the selected element and loads nothing. Returns the milliseconds from the last click, or
 * else from the beginning of the navigation, to the first frame in which that was so.
 */
export function complete(page, selector) {
  return page.evaluate(async (selector) => {
    const [QUIET_MS, TIMEOUT_MS, began] = [150, 60_000, performance.now()];
    for (let since; performance.now() < began + TIMEOUT_MS;) {
      await new Promise(requestAnimationFrame);
      const isDone = !probe.requests && document.querySelector(selector) && !document.querySelector("[aria-busy=true]");
      since = isDone ? (since ?? performance.now()) : undefined;
      if (performance.now() - since > QUIET_MS) return since - probe.clickedAt;
    }
    throw new Error(`The page is not complete, or has no ${selector}: ${document.body.innerText}`);
  }, selector);
}

export async function photograph(page, name) {
  if (pictures) await page.screenshot({ path: `${pictures}/${name}.png`, fullPage: true });
}

export const textsOf = async (page, selector) =>
  (await page.locator(selector).allInnerTexts()).map((text) => text.replace(/\s+/g, " ").trim());

/** Runs in the page before its own script. */
function instrument() {
  const probe = (window.probe = { requests: 0, clickedAt: 0, longTasks: [] });
  const { fetch } = window;
  window.fetch = (...parameters) => {
    probe.requests++;
    return fetch(...parameters).finally(() => probe.requests--);
  };
  for (const type of ["click", "change"]) addEventListener(type, (event) => (probe.clickedAt = event.timeStamp), true);
  const note = (list) => probe.longTasks.push(...list.getEntries().map(({ duration }) => duration));
  new PerformanceObserver(note).observe({ type: "longtask" });
}
