// Uses the page that shows a cluster live as people do: whatever is claimed of the cluster was read from the page after real clicks.
const { check, expect, run, says } = require("./browser.cjs");

/** Waits until a screen reader would say this of the ring. */
async function shows(page, wanted) {
  const reads = (source) => new RegExp(source).test(document.getElementById("ring")?.getAttribute("aria-label") ?? "");
  await page.waitForFunction(reads, wanted.source, { polling: 50 }).catch(async () => {
    expect("the ring's label", await page.getAttribute("#ring", "aria-label"), wanted);
  });
}

const press = (page, name) => page.getByRole("button", { name }).first().click();

/** Who leads, once somebody does. */
async function leader(page) {
  await says(page, "#state", /^m\d leads (term|epoch) \d/);
  return (await page.textContent("#state")).slice(0, 2);
}

/** Waits until somebody else leads. */
const isReplaced = (page, name) => says(page, "#state", new RegExp(`^(?!${name})m\\d leads`));

async function killTheLeader(page) {
  await page.getByLabel("Write continuously").check();
  const first = await leader(page);
  await shows(page, /^(?!.*(down|silent|starting|looking))/);
  await press(page, `Kill ${first}`);
  await shows(page, new RegExp(`${first} down`));
  await isReplaced(page, first);
  await says(page, "#story", new RegExp(`${first} is down: killed by signal 9`));
  await says(page, "#problems", new RegExp(`${first} is down`));
  await says(page, "#rate-peak", /peak \d/);
  await says(page, "#longest", /Maximum latency: \d/);
  await press(page, `Start ${first}`);
  await shows(page, new RegExp(`${first} follower`));
}

check("raft", async (page, address) => {
  await page.goto(address);
  await leader(page);
  await press(page, "Add a member");
  await shows(page, /m4 follower/);
  expect("the number of cards", await page.locator("#members li").count(), 4);
  await press(page, "Remove the last member");
  await shows(page, /^(?!.*m4)/);
  expect("the number of cards after that", await page.locator("#members li").count(), 3);
  await killTheLeader(page);
  const second = await leader(page);
  await press(page, `Isolate ${second}`);
  await isReplaced(page, second);
  await shows(page, new RegExp(`${second} (?!down|silent).*Links: .* cut, .* cut\\.$`));
  const cut = page.getByRole("button", { name: /^Heal the link between/ });
  await cut.first().click();
  // Another click before the page shows the first one's effect would be for the same link.
  await cut.nth(1).waitFor({ state: "detached" });
  await cut.first().click();
  await shows(page, new RegExp(`${second} follower.*Links: none cut or lost\\.$`));
});

check("ensemble", async (page, address) => {
  await page.goto(address);
  await killTheLeader(page);
  const link = page.getByRole("button", { name: "Cut the link between m1 and m2" });
  await link.click();
  await shows(page, /Links: m1 – m2 cut\.$/);
  await says(page, "#story", /link between m1 and m2 cut/);
  await page.keyboard.press("Enter");
  await shows(page, /Links: none cut or lost\.$/);
  await says(page, "#story", /link between m1 and m2 healed/);
});

check("text", async (page, address) => {
  await page.goto(address);
  await says(page, "#state", /^<b>one<\/b> leads term \d/);
  await says(page, "#members", /<b>one<\/b>/);
  expect("the number of elements that the name made", await page.locator("b").count(), 0);
  expect("the number of buttons of a page for looking only", await page.locator("button:visible").count(), 0);
});

check("degraded", async (page, address) => {
  await page.setViewportSize({ width: 360, height: 800 });
  await page.goto(address);
  await says(page, "#headline", /^Degraded: control-plane-3\S+ is down\. Tolerates no more failures\.$/);
  await says(page, "#problems", /docs\/problems\.md#member_down/);
  await says(page, "#members .disk-free", /\d .B/);
  await says(page, "#rate-latest", /\d\/s/);
  expect("the labels", String(await page.locator("#ring .name").allTextContents()), "control-plane-1,control-plane-2,control-plane-3");
  const fill = await page.locator("#ring .down circle").evaluate((circle) => getComputedStyle(circle).fill);
  const [red, green] = fill.match(/[\d.]+/g).map(Number);
  expect(`whether ${fill} is red`, red > 2 * green, true);
  expect("the page's width", await page.evaluate(() => document.documentElement.scrollWidth), 360);

  for (const [names, labels] of [
    ["ip-10-0-1-23.ec2.internal ip-10-0-2-23.ec2.internal", "ip-10-0-1-23 ip-10-0-2-23"],
    ["production-main-etcd-0.etcd.svc production-main-etcd-1.etcd.svc", "…etcd-0… …etcd-1…"],
    ["etcd.paris.example.com etcd.tokyo.example.com", "etcd.paris… etcd.tokyo…"],
    [["a", "b"].map((middle) => "x".repeat(20) + middle + "x".repeat(20)).join(" "), "xxxxxxxxxxxx… #1 xxxxxxxxxxxx… #2"],
  ]) {
    const shorten = async ([url, names]) => (await import(url)).shorten(names.split(" "), 17).join(" ");
    expect("the short names", await page.evaluate(shorten, [`${address}format.js`, names]), labels);
  }

  // Status 204 makes the browser give up, so the page must subscribe again.
  await page.route("**/events", (route) => route.fulfill({ status: 204 }));
  await says(page, "#headline", /^This member has not responded since/);
  await page.unroute("**/events");
  await says(page, "#headline", /^Degraded/);
});

run();
