// Chromium, and what must hold on every page.

const { execSync } = require("node:child_process");
const { setTimeout: pause } = require("node:timers/promises");
const axe = require("axe-core");
const { chromium } = require("playwright-core");
const { url } = require("./shop");

/** Everything that was found wrong. One finding does not hide the next. */
const problems = new Set();
let browser;

/** Opens a page that has no cookies. */
async function newPage(options) {
  browser ??= await chromium.launch({ executablePath: execSync("command -v chromium").toString().trim() });
  const page = await browser.newPage({ baseURL: url, reducedMotion: "reduce", ...options });
  const report = (problem) => problems.add(`${page.url()}: ${problem}`);
  page.setDefaultTimeout(20_000);
  page.on("pageerror", report);
  page.on("console", (message) => /Content.Security.Policy/i.test(message.text()) && report(message.text()));
  page.on("request", (request) => request.url().startsWith(url) || report(`it fetches ${request.url()}`));
  return page;
}

/** Checks the open page on a phone and on a desk, light and dark. */
async function inspect(page, name) {
  if (await page.locator("[data-injected]").count()) problems.add(`${name}: markup was not escaped`);
  await page.evaluate(axe.source);
  for (const width of [390, 1440]) {
    await page.setViewportSize({ width, height: 900 });
    const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
    if (excess > 0) problems.add(`${name}-${width}: it scrolls sideways by ${excess} px`);
    for (const colorScheme of ["dark", "light"]) {
      const view = `${name}-${width}-${colorScheme}`;
      await page.emulateMedia({ colorScheme });
      // The schemes differ only in colours, so the other rules run once.
      const rules = colorScheme === "dark" ? { runOnly: ["color-contrast", "link-in-text-block"] } : {};
      const options = { ...rules, preload: false, resultTypes: ["violations"] };
      const violations = await page.evaluate(async (options) => (await window.axe.run(options)).violations, options);
      for (const { id, nodes } of violations) {
        problems.add(`${view}: ${id} at ${nodes[0].target}: ${nodes[0].failureSummary.replace(/\s+/g, " ")}`);
      }
      const folder = process.env.FERRYMQ_PICTURES;
      if (folder) await page.screenshot({ path: `${folder}/${view}.png`, fullPage: true, caret: "initial" });
    }
  }
}

/** Repeats a check until it passes. */
async function eventually(check) {
  for (const deadline = Date.now() + 25_000; ; await pause(250)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

module.exports = { close: () => browser?.close(), eventually, inspect, newPage, problems };
