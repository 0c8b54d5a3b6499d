// What README.md and the manuals show of each page: `cargo xtask screenshots` runs this, and SCREENSHOT names the file.
const { check, run, says } = require("./browser.cjs");
const { writeFileSync } = require("node:fs");

/** As WebP: a third of what PNG takes. */
const shoot = async (page, height) => {
  await page.setViewportSize({ width: 1200, height });
  const png = await page.screenshot();
  const blank = await page.context().newPage();
  const webp = await blank.evaluate(async (png) => {
    const image = new Image();
    image.src = `data:image/png;base64,${png}`;
    await image.decode();
    const canvas = Object.assign(document.createElement("canvas"), { width: image.width, height: image.height });
    canvas.getContext("2d").drawImage(image, 0, 0);
    return canvas.toDataURL("image/webp", 0.9);
  }, png.toString("base64"));
  writeFileSync(process.env.SCREENSHOT, Buffer.from(webp.split(",")[1], "base64"));
};

const press = (page, name) => page.getByRole("button", { name }).first().click();

/** Clients write, the leader is killed and comes back, and then a link of its successor is cut. */
async function tellAStory(page, address) {
  await page.goto(address);
  await says(page, "#state", /^m\d leads/);
  await page.getByLabel("Write continuously").check();
  await page.waitForTimeout(12_000);
  const first = (await page.textContent("#state")).slice(0, 2);
  await press(page, `Kill ${first}`);
  await says(page, "#state", new RegExp(`^(?!${first})m\\d leads`));
  await page.waitForTimeout(8_000);
  const second = (await page.textContent("#state")).slice(0, 2);
  await press(page, new RegExp(`^Cut the link between (${second} and|m\\d and ${second})`));
}

check("raft", async (page, address) => {
  await tellAStory(page, address);
  await page.waitForTimeout(4_000);
  await shoot(page, 890);
});

check("ensemble", async (page, address) => {
  await tellAStory(page, address);
  await page.waitForTimeout(12_000);
  await shoot(page, 890);
});

check("lab", async (page, address) => {
  await page.goto(`${address}#E1`);
  await says(page, "#who", /./);
  for (const _ of [1, 2, 3]) await page.click("#next");
  // Not every machine has Chinese letters.
  await page.evaluate(() => document.getElementById("languages")?.remove());
  await shoot(page, 800);
});

run();
