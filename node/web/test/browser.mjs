// Opens the web UI in Chromium. A test fails if the web UI logs an error or violates its Content-Security-Policy.
import assert from "node:assert/strict";
import { after, afterEach } from "node:test";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { TIMEOUT_MS } from "./server.mjs";

const executablePath = process.env.CHROMIUM ?? "/usr/bin/chromium";
const browser = await chromium.launch({ executablePath, args: ["--disable-gpu"] });
const context = await browser.newContext({
  viewport: { width: 1400, height: 900 },
  timezoneId: "Asia/Kolkata",
  permissions: ["clipboard-read", "clipboard-write"],
});
context.setDefaultTimeout(TIMEOUT_MS);

/** The tests of a file share one tab, since a new one takes seconds on a slow machine. */
export const page = await context.newPage();

const errors = [];
const expectedErrors = [];
page.on("pageerror", (error) => errors.push(error.stack));
page.on("console", (message) => {
  // The editor lets the server check unfinished queries. Chromium logs violations of the policy as errors.
  const isCheck = message.location().url.includes("/format_query");
  if (message.type() === "error" && !isCheck) errors.push(`${message.text()} ${message.location().url}`);
});
afterEach(async () => {
  await page.unrouteAll({ behavior: "ignoreErrors" });
  const unexpected = errors.splice(0).filter((error) => !expectedErrors.some((pattern) => pattern.test(error)));
  assert.deepEqual(unexpected, []);
});
after(() => browser.close());

/** Lets the tests of a file pass although the browser logs matching errors. */
export function allowErrors(pattern) {
  expectedErrors.push(pattern);
}

/** Waits until the web UI has the element, and nothing on it is still loading. */
export async function loaded(selector) {
  await page.locator(selector).first().waitFor();
  await page.waitForFunction(() => !document.querySelector("[aria-busy=true]"));
}

/** Presses Tab until a matching element has the focus. */
export async function tabTo(selector) {
  await loaded(selector);
  for (let presses = 0; presses < 50; presses++) {
    await page.keyboard.press("Tab");
    if (await page.evaluate((selector) => document.activeElement.matches(selector), selector)) return;
  }
  assert.fail(`The keyboard does not reach ${selector}.`);
}

/** Checks the present view with axe-core: light and dark, on a phone and on a desktop. */
export async function assertAccessible() {
  await page.evaluate(axe.source);
  // A new width reloads the data, and on a slow machine the old data would fade while its contrast is measured.
  await page.evaluate(() => {
    const sheet = new CSSStyleSheet();
    sheet.replaceSync("[aria-busy=true] > * { opacity: 1 !important; transition: none !important }");
    document.adoptedStyleSheets = [...document.adoptedStyleSheets, sheet];
  });
  for (const width of [390, 1400]) {
    await page.setViewportSize({ width, height: 900 });
    await page.waitForFunction(() => document.documentElement.scrollWidth <= innerWidth);
    for (const colorScheme of ["dark", "light"]) {
      await page.emulateMedia({ colorScheme });
      // Only colours differ between the schemes.
      const rules = colorScheme === "dark" ? { runOnly: ["color-contrast", "link-in-text-block"] } : {};
      const findings = await page.evaluate(async (rules) => {
        const { violations } = await axe.run({ ...rules, preload: false, resultTypes: ["violations"] });
        return violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`));
      }, rules);
      assert.ok(!findings.length, `${colorScheme}, ${width} px:\n${findings.join("\n")}`);
    }
  }
}

/** Changes the data in the answers of an API before the web UI gets them. */
export function rewrite(path, change) {
  return page.route(`**/api/v1/${path}`, async (route) => {
    const json = await (await route.fetch()).json();
    change(json.data, new URL(route.request().url()).searchParams);
    await route.fulfill({ json });
  });
}
