// Uses the page that shows a cluster live as people do: whatever is claimed of the cluster was read from the page after real clicks.
const { center, check, doubleClick, expect, run, says } = require("./browser.cjs");
const { execFileSync } = require("node:child_process");
const { readFileSync, writeFileSync } = require("node:fs");

/** Waits until a screen reader would say this of the ring. */
async function shows(page, wanted) {
  const reads = (source) => new RegExp(source).test(document.getElementById("ring")?.getAttribute("aria-label") ?? "");
  await page.waitForFunction(reads, wanted.source, { polling: 50 }).catch(async () => {
    expect("the ring's label", await page.getAttribute("#ring", "aria-label"), wanted);
  });
}

const button = (page, name) => page.getByRole("button", { name }).first();
const press = (page, name) => button(page, name).click();

/** Returns the commands that the page sends during `act`. */
async function commandsDuring(page, act) {
  await page.evaluate(() => {
    const send = window.fetch;
    window.commands = [];
    window.fetch = (url, request) => window.commands.push(request.body) && send(url, request);
    window.restoreFetch = () => (window.fetch = send);
  });
  await act();
  return page.evaluate(() => window.restoreFetch() && window.commands.join(" "));
}

/** Double-clicks a control, which must send only the commands of the first click. */
async function actsOnce(page, name, ring, commands) {
  expect(`what a double click on "${name}" sends`, await commandsDuring(page, () => doubleClick(page, button(page, name), () => shows(page, ring))), commands);
}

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
  await actsOnce(page, `Kill ${first}`, new RegExp(`${first} down`), `{"kill":"${first}"}`);
  await isReplaced(page, first);
  await says(page, "#story", new RegExp(`${first} is down: killed by signal 9`));
  await says(page, "#problems", new RegExp(`${first} is down`));
  await says(page, "#rate-peak", /peak \d/);
  await says(page, "#longest", /Maximum latency: \d/);
  await press(page, `Start ${first}`);
  await shows(page, new RegExp(`${first} follower`));
}

async function openWithoutKeyAndThenWithIt(page, address) {
  await page.goto(address.split("#")[0]);
  await page.locator("#looking").waitFor();
  expect("the number of buttons without the key", await page.locator("button:visible").count(), 0);
  await page.goto(address);
  await button(page, "Kill m1").waitFor();
}

/** The two diagonals of four members cross in their middles. */
async function healEachDiagonalAtItsCross(page) {
  const diagonals = ["m1 and m3", "m2 and m4"];
  for (const ends of diagonals) {
    await button(page, `Cut the link between ${ends}`).press("Enter");
    await button(page, `Heal the link between ${ends}`).waitFor({ state: "attached" });
  }
  for (const ends of diagonals) {
    const heal = button(page, `Heal the link between ${ends}`);
    const click = async () => page.mouse.click(...await center(heal.locator(".cross")));
    expect("what a click on the cross sends", await commandsDuring(page, click), JSON.stringify({ heal: ends.split(" and ") }));
    await heal.waitFor({ state: "detached" });
  }

  // Close to the crossing, both links are within reach.
  const [x, y] = await center(button(page, "Cut the link between m1 and m3"));
  expect("what a click on the lower diagonal sends", await commandsDuring(page, () => page.mouse.click(x, y + 5)), `{"cut":["m1","m3"]}`);
  await button(page, "Heal the link between m1 and m3").press("Enter");
  await shows(page, /Links: none cut or lost\.$/);
}

async function changeMembersFromOutside(page) {
  const client = /https?:\S+/.exec(readFileSync("m1.yml", "utf8"))[0];
  const member = (...args) => execFileSync(process.env.QUORATE, ["member", ...args, "--endpoints", client], { encoding: "utf8" });
  member("add", "outsider", "--peer-urls", `http://127.0.0.1:${Number(new URL(client).port) + 401}`);
  await says(page, "#members", /added outside quorate dev/);
  await says(page, "#headline", /^Degraded: [0-9a-f]+ is down/);
  expect("its enabled buttons", await page.locator("#members li:last-child button[aria-disabled=false]").count(), 0);
  await press(page, "Remove the last member");
  await shows(page, /^m1 \w+, m2 \w+, m3 \w+\./);

  // A member that is down cannot report its own removal.
  await press(page, "Kill m3");
  await shows(page, /m3 down/);
  await isReplaced(page, "m3");
  member("remove", "m3");
  await shows(page, /^m1 \w+, m2 \w+\./);
}

check("raft", async (page, address) => {
  await openWithoutKeyAndThenWithIt(page, address);
  await leader(page);
  await actsOnce(page, "Add a member", /m4 follower/, `"add"`);
  expect("the number of cards", await page.locator("#members li").count(), 4);
  await healEachDiagonalAtItsCross(page);
  await actsOnce(page, "Remove the last member", /^(?!.*m4)/, /^\{"remove":"\w+"\}$/);
  expect("the number of cards after that", await page.locator("#members li").count(), 3);
  await killTheLeader(page);
  const second = await leader(page);
  await actsOnce(page, `Isolate ${second}`, /Links: .* cut, .* cut\.$/, /^\{"cut":\S+ \{"cut":\S+$/);
  await isReplaced(page, second);
  await shows(page, new RegExp(`${second} (?!down|silent).*Links: .* cut, .* cut\\.$`));
  const cut = page.getByRole("button", { name: /^Heal the link between/ });
  await cut.first().click();
  // Another click before the page shows the first one's effect would be for the same link.
  await cut.nth(1).waitFor({ state: "detached" });
  await cut.first().click();
  await shows(page, new RegExp(`${second} follower.*Links: none cut or lost\\.$`));
  await changeMembersFromOutside(page);
});

/** The followers take seconds to notice, but the page must not. */
async function pauseTheLeader(page) {
  const name = await leader(page);
  await says(page, "#headline", /^Healthy/);
  await page.evaluate(() => {
    const text = (id) => document.getElementById(id).textContent;
    window.contradiction = "";
    const look = () => {
      const isImpaired = text("state").startsWith("No leader") || document.querySelector("#members .paused");
      if (isImpaired && text("headline").startsWith("Healthy")) window.contradiction = `${text("headline")} ${text("state")}`;
    };
    new MutationObserver(look).observe(document.body, { subtree: true, childList: true, attributes: true });
  });
  await actsOnce(page, `Pause ${name}`, new RegExp(`${name} paused`), `{"pause":"${name}"}`);
  await says(page, "#problems", new RegExp(`${name} is down, frozen or unreachable`));
  await press(page, `Resume ${name}`);
  await says(page, "#headline", /^Healthy/);
  expect("the banner above a paused leader", await page.evaluate(() => window.contradiction), "");
}

async function cutHealAndCutAgain(page) {
  const link = "link between m1 and m2";
  await actsOnce(page, `Cut the ${link}`, /Links: m1 – m2 cut\.$/, `{"cut":["m1","m2"]}`);
  const holdEnter = async () => {
    await button(page, `Heal the ${link}`).focus();
    await page.keyboard.down("Enter");
    await shows(page, /Links: (?!m1 – m2 cut)/);
    await page.keyboard.down("Enter");
    await page.keyboard.up("Enter");
  };
  expect("what a held key sends", await commandsDuring(page, holdEnter), `{"heal":["m1","m2"]}`);
  await page.keyboard.press("Enter");
  await says(page, "#story", new RegExp(`${link} cut.*${link} healed.*${link} cut`));
  await page.keyboard.press("Enter");
  await shows(page, /Links: none cut or lost\.$/);
}

/** Replaces m3 with a fourth server in the configuration files of the others, and restarts those. */
async function changeServersFromOutside(page) {
  for (const name of ["m1", "m2", "m3"]) await press(page, `Kill ${name}`);
  await shows(page, /^m1 down, m2 down, m3 down/);
  for (const name of ["m1", "m2"]) {
    const replace = (_, quorum, election) => `server.4=127.0.0.1:${Number(quorum) + 100}:${Number(election) + 100}`;
    writeFileSync(`${name}.cfg`, readFileSync(`${name}.cfg`, "utf8").replace(/server\.3=127\.0\.0\.1:(\d+):(\d+)/, replace));
    await press(page, `Start ${name}`);
  }
  await shows(page, /^m1 \w+, m2 \w+, server 4 down\./);
  await says(page, "#headline", /^Degraded: server 4 is down/);
}

check("ensemble", async (page, address) => {
  await page.goto(address);
  await pauseTheLeader(page);
  await killTheLeader(page);
  await cutHealAndCutAgain(page);
  await changeServersFromOutside(page);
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
