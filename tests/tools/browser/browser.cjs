// What every check of a page needs: `check(name, async (page, address) => …)`, and `run()` at the end.
//
//     node lab.cjs ADDRESS NAME
//
// runs one check, or `all` of them in one browser, which takes longer to start than most checks. CHROMIUM names the browser, and NODE_PATH the
// folder that has playwright-core.
const { chromium } = require("playwright-core");

/** @type {Map<string, (page: import("playwright-core").Page, address: string) => Promise<void>>} */
const checks = new Map();
exports.check = (name, use) => checks.set(name, use);

/** Fails with what is there and what would be right. */
exports.expect = (what, found, wanted) => {
  const fits = wanted instanceof RegExp ? wanted.test(found) : found === wanted;
  if (!fits) throw new Error(`${what} is ${JSON.stringify(found)}, not ${wanted}`);
};

/** Waits until an element says something. */
exports.says = async (page, selector, wanted) => {
  const reads = ([selector, source]) => new RegExp(source).test(document.querySelector(selector)?.textContent ?? "");
  await page.waitForFunction(reads, [selector, wanted.source], { polling: 50 }).catch(async () => {
    exports.expect(selector, await page.textContent(selector), wanted);
  });
};

/** The center of an element. Unlike a click on a locator, a click there hits whatever is on top. */
exports.center = async (locator) => {
  await locator.scrollIntoViewIfNeeded();
  const { x, y, width, height } = await locator.boundingBox();
  return [x + width / 2, y + height / 2];
};

/** A double click whose second half arrives after the page has reacted to the first. */
exports.doubleClick = async (page, locator, reacted) => {
  await page.mouse.click(...await exports.center(locator));
  await reacted();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
};

exports.run = async () => {
  const [address, name] = process.argv.slice(2);
  const wanted = name === "all" ? [...checks.keys()] : [name];
  const unknown = wanted.find((name) => !checks.has(name));
  if (unknown !== undefined) throw new Error(`there is no check ${unknown}; there are ${[...checks.keys()].join(", ")}`);
  // Chromium has nothing to look for on the network.
  const args = ["--disable-background-networking", "--disable-component-update", "--disable-gpu", "--disable-quic", "--disable-sync", "--no-first-run"];
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args });
  try {
    for (const name of wanted) {
      const troubles = [];
      const context = await browser.newContext({ viewport: { width: 1280, height: 860 }, locale: "en-US", reducedMotion: "reduce", acceptDownloads: true });
      context.setDefaultTimeout(30_000);
      const page = await context.newPage();
      page.on("pageerror", (error) => troubles.push(error.message));
      page.on("console", (message) => message.type() === "error" && troubles.push(message.text()));
      await checks.get(name)(page, address).catch((error) => troubles.push(error.stack));
      await context.close();
      if (troubles.length > 0) console.error(`${name}:\n${troubles.join("\n")}`);
      if (troubles.length > 0) process.exitCode = 1;
    }
  } finally {
    await browser.close();
  }
};
