import { complete, open, photograph, serve, textsOf } from "./browser.mjs";

const MARKED_SPAN = ".span-row.is-matching-filter";

await serve({
  /** Always clicks on what comes first, and at last on the slowest point of the latency graph. */
  async clickThrough() {
    const page = await open("");
    const milliseconds = [await complete(page, ".finding a")];
    const findings = await textsOf(page, ".finding");
    await photograph(page, "three-clicks-0-start");

    await page.locator(".finding a").first().click();
    milliseconds.push(await complete(page, "a.cause"));
    const causes = await textsOf(page, "a.cause");
    await photograph(page, "three-clicks-1-service");

    await page.locator("a.cause").first().click();
    milliseconds.push(await complete(page, "a.graph-point"));
    await photograph(page, "three-clicks-2-cause");

    const point = page.locator('.graph[aria-label="Latency"] a.graph-point').first();
    await point.scrollIntoViewIfNeeded();
    const { x, y, width, height } = await point.boundingBox();
    const began = performance.now();
    const [jaeger] = await Promise.all([
      page.context().waitForEvent("page"),
      page.mouse.click(x + width / 2, y + height / 2),
    ]);
    await jaeger.locator(MARKED_SPAN).waitFor();
    milliseconds.push(performance.now() - began);
    await photograph(jaeger, "three-clicks-3-jaeger");
    return { milliseconds, findings, causes, url: jaeger.url(), marked: await textsOf(jaeger, MARKED_SPAN) };
  },
});
