// Uses the laboratory as its readers do.
const { center, check, doubleClick, expect, run, says } = require("./browser.cjs");
const { mkdtempSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { pathToFileURL } = require("node:url");

/** Every step's sentence, who leads after it, and how all members stand. */
async function read(page) {
  const steps = await page.locator("#line li").count();
  const told = [];
  for (let step = 0; step < steps; step += 1) {
    await page.locator("#line button").nth(step).click();
    told.push([await page.textContent("#sentence"), await page.textContent("#verdict"), await page.getAttribute("#ring", "aria-label")].join(" | "));
  }
  return told;
}

/** Loads a scenario and waits for it. If only the fragment changed, the previous one would stay visible while it loads. */
async function load(page, url) {
  await page.goto("about:blank");
  await page.goto(url);
  await says(page, "#who", /./);
}

/** Opens a file that was kept, in a browser without a network. */
async function openAlone(page, download) {
  const file = join(mkdtempSync(join(tmpdir(), "quorate-lab-")), "kept.html");
  await download.saveAs(file);
  await page.context().setOffline(true);
  const alone = await page.context().newPage();
  alone.on("request", (request) => expect("what the file asks for", request.url(), /^(file|data):/));
  await alone.goto(pathToFileURL(file).href);
  return alone;
}

check("the first story ends with a leader in both languages, and as a file without a network", async (page, address) => {
  await page.goto(address);
  await page.click("#groups a");
  await says(page, "#who", /No leader/);
  const steps = await page.locator("#line li").count();
  for (let step = 1; step < steps; step += 1) await page.click("#next");
  await says(page, "#who", /^1 leads term 1\.$/);
  await says(page, "#why", /2 of 3 votes/);
  expect("the ring's label", await page.getAttribute("#ring", "aria-label"), /1: leads term 1\. 2: follows 1 in term 1/);
  await page.keyboard.press("ArrowLeft");
  expect("the current step", await page.textContent("#line [aria-current] .number"), String(steps - 1));
  await page.click("[data-speak=zh]");
  await says(page, "#who", /^成员 1 是任期 1 的领导者。$/);
  expect("the page's language", await page.getAttribute("html", "lang"), "zh-Hans");
  const told = await read(page);
  const [download] = await Promise.all([page.waitForEvent("download"), page.click("#keep")]);
  const alone = await openAlone(page, download);
  await says(alone, "#who", /^成员 1 是任期 1 的领导者。$/);
  expect("what the file tells", JSON.stringify(await read(alone)), JSON.stringify(told));
});

check("a file tells in which round ZooKeeper's members are", async (page, address) => {
  await page.goto(`${address}#Z3/3`);
  await says(page, "#members", /round 2/);
  const [download] = await Promise.all([page.waitForEvent("download"), page.click("#keep")]);
  const alone = await openAlone(page, download);
  await says(alone, "#members", /round 2/);
});

check("a file opens where a rule was broken, and names it", async (page, address) => {
  await page.goto(address);
  const [download] = await Promise.all([page.waitForEvent("download"), page.evaluate(async () => {
    const film = await (await fetch("/story/R1")).json();
    film.fault = { take: 0, step: 3, broken: true, text: "two leaders" };
    film.takes[0].steps.length = 4;
    const kept = { film, title: { en: "A seed", zh: "种子" }, take: 0, step: null, lang: "en" };
    const file = await (await fetch("/keep", { method: "POST", body: JSON.stringify(kept) })).blob();
    const link = document.createElement("a");
    [link.href, link.download] = [URL.createObjectURL(file), "seed.html"];
    link.click();
  })]);
  const alone = await openAlone(page, download);
  await says(alone, "#count", /4 of 4$/);
  await says(alone, "#fault", /Protocol invariant violated: two leaders$/);
});

check("a story goes on without its mechanism and with it", async (page, address) => {
  await page.goto(`${address}#E1/7`);
  await says(page, "#who", /^1 leads term [2-9]\.$/);
  await page.click("#next");
  await says(page, "#count", /^Step 1 of/);
  expect("whether Pre-Vote is on", await page.getByLabel("Pre-Vote on").isChecked(), true);
  await page.keyboard.press("ArrowLeft");
  await says(page, "#who", /^1 leads term [2-9]\.$/);
  await page.getByLabel("Pre-Vote on").check();
  await says(page, "#who", /^1 leads term 1\.$/);
});

check("who leads, and why, is right for those who cannot win and for those who have lost", async (page, address) => {
  for (const [place, who, why] of [
    // Two of four are left, and nobody has replaced the leader.
    ["R4/9", /^1 leads term 2/, /reaches only 2 of 4 voters/],
    // The last who asked does not ask any more, but another one does.
    ["E7/4", /^No leader/, /^Member 2 requests pre-votes/],
    // Logs of earlier terms had leaders.
    ["R9/1", /^No leader/, /previous leader/],
    // All have voted, and no answer has arrived.
    ["R1/5", /^1 leads term 1/, /It won with the first 2 of 3 votes/],
    // A request for votes ended a leadership.
    ["E5/6", /^No leader/, /^Member 1 stepped down in term 1: member 3 is already in term 4\. Member 3 requests/],
    ["R1/3", /^No leader/, /3 of 3 have voted for it, but too few responses have arrived/],
    ["R4/3", /^No leader/, /Members 1 and 2 are competing candidates.*member 1: 2 of 4.*member 2: 2 of 4/],
    ["R4/5", /^No leader/, /members 1 and 2 campaigned in term 1, and none won a majority/],
    ["raft&cluster+3&run+2s&crash+1", /^No leader/, /^Member 1, the leader of term 1, is down/],
    ["raft&cluster+3&run+2s&crash+1&restart+1", /^No leader/, /^Member 1, the leader of term 1, is running, but no longer leads/],
    ["Z5/5", /^No leader/, /Member 3, the leader of epoch 1, is down\. Member 1 votes for member 1/],
    // Two of three groups decide, one does not.
    ["Z7/4", /^6 leads epoch 1/, /majority in groups 1 and 2: 2 of 3 groups/],
    ["Z7/5", /^6 leads epoch 1/, /majority in only 1 of 3 groups/],
    ["Z7/6", /^No leader/, /only 1 of 3 groups/],
    ["Z7/3/2", /^2 leads epoch 1/, /^Its quorum has weight 2 of 2/],
  ]) {
    await page.goto(`${address}#${place}`);
    await says(page, "#who", who);
    await says(page, "#why", why);
  }
  // Who is elected in ZooKeeper does not lead the old epoch until the new one begins.
  await page.goto(`${address}#Z2/3/1`);
  await says(page, "#who", /^1 leads epoch 2/);
  expect("who led", (await page.locator("#line .band").allTextContents()).join(""), "1");
});

check("a still picture shows what was lost, whom a pair can still reach, and which groups decide", async (page, address) => {
  for (const [place, selector, wanted] of [
    ["R3/2", "#ring .loss", /^1 ✗ 2$/],
    ["R3/2", "#key", /lost message/],
    // A command in parentheses tells only what it led to.
    ["R9/2", "#ring .loss", /^1 ✗ 4$/],
    ["E6/2", "#members", /follows 5 in term 1 reaches only 5.*leads term 1 reaches only 4/],
    ["E2/3/2", "#members", /still follows 5 in term 1/],
    ["Z7/4", "#ring .decides", /^Group 12 of 3 ✓$/],
    ["Z7/4", "#ring .band:not(.decides)", /^Group 30 of 3 ✗$/],
    ["Z7/1/2", "#members", /non-voting weight 0/],
    // A story shows the leader's table where it speaks of it.
    ["R7/3", "#members", /nextIndex 7, matchIndex 0/],
    ["R6/3", "#members", /^((?!nextIndex).)*$/],
    // Who leads but has no majority is no good ending.
    ["E4/1", "#takes", /Lease only.*1 leads term 1, but cannot commit/],
    ["Z11/1", "#takes", /Paused process.*3 leads epoch 1/],
  ]) {
    await page.goto(`${address}#${place}`);
    await says(page, selector, wanted);
  }
  // A wait of 200 ms is as full a ring at its beginning as one of ten seconds, and half a ring when half of it is over.
  for (const [place, clock, part] of [["Z1/4", /^0 ms/, 100], ["Z10/4", /^101 ms/, 50]]) {
    await load(page, `${address}#${place}`);
    await says(page, "#clock", clock);
    const left = parseFloat(await page.locator("#ring .timer").first().getAttribute("stroke-dasharray"));
    expect(`the ring of ${place}`, Math.abs(left - part) < 2, true);
  }
  // A leader that is heard has a follower, though it does not hear it.
  await load(page, `${address}#R2/6`);
  await says(page, "#who", /^3 leads/);
  expect("the number of followers", await page.locator("#ring .follows").count(), 2);
  // A link that is cut has a bar, and needs no cross for each message.
  await page.goto(`${address}#R2/4`);
  await says(page, "#who", /No leader/);
  expect("the number of crosses", await page.locator("#ring .loss").count(), 0);
});

check("nothing stands below the lower bar, with nine members either", async (page, address) => {
  for (const [width, height] of [[1200, 800], [1920, 1080]]) {
    await page.setViewportSize({ width, height });
    // Nine members, long sentences, and rows of two lines.
    for (const place of ["Z7/5", "R9/4", "E4/5/3", "E6/2/2", "raft&cluster+9&run+2s&propose+1+x&run+1s"]) {
      await load(page, `${address}#${place}`);
      for (const language of ["zh", "en"]) {
        await page.click(`[data-speak=${language}]`);
        const room = await page.evaluate(() => {
          const ends = ["key", "said", "playground"].map((id) => document.getElementById(id).getBoundingClientRect().bottom);
          return Math.round(document.getElementById("controls").getBoundingClientRect().top - Math.max(...ends));
        });
        if (room < 0) throw new Error(`at ${width}x${height} ${place} in ${language} stands ${-room} pixels below the bar`);
      }
    }
  }
});

check("a leader that is cut off is replaced, and follows once its links heal", async (page, address) => {
  await page.goto(address);
  await page.click("#new button[type=submit]");
  const press = (name) => page.locator("#playground").getByRole("button", { name, exact: true }).click();
  for (const times of [1, 2]) {
    await press("1 s");
    await says(page, "#count", new RegExp(`of ${times + 1}$`));
  }
  await says(page, "#who", /^1 leads term 1\.$/);
  await press("Cut 1–2");
  await press("Cut 1–3");
  await press("1 s");
  await press("1 s");
  await says(page, "#count", /of 7$/);
  await says(page, "#who", /^[23] leads term 2\.$/);
  await press("Heal all links");
  await press("1 s");
  await says(page, "#count", /of 9$/);
  await says(page, "#members", /1 follows [23] in term 2/);
  await press("Undo");
  await says(page, "#count", /of 8$/);
  // What cannot be is said, and everything before it stays.
  await page.getByLabel("Script command").fill("crash 8");
  await press("Run");
  await says(page, ".refusal", /unknown member 8/);
  await says(page, "#count", /of 8$/);
  // The address holds all of it.
  await page.reload();
  await says(page, "#count", /of 8$/);
  await says(page, "#who", /^[23] leads term 2\.$/);
  // Of a link to a script that cannot be played, everything before the fault is shown.
  await page.goto(`${address}#raft&cluster+3&run+2s&crash+7&run+1s`);
  await says(page, "#fault", /unknown member 7/);
  await says(page, "#who", /^1 leads term 1\.$/);
  await page.goto(`${address}#raft&dance`);
  await says(page, "#trouble", /unknown command "dance"/);
  expect("what else is shown", await page.locator("#groups a").count(), 30);
});

check("an exported script runs its own protocol and commands", async (page, address) => {
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  for (const [protocol, other, who] of [["zab", "Raft", /^3 leads epoch 1/], ["raft", "ZooKeeper", /^1 leads term 1/]]) {
    const link = `${address}#${protocol}&cluster+3&run+2s`;
    await load(page, link);
    await page.click("#script");
    await says(page, "#shared", /^Copied/);
    await page.click("#home");
    await page.getByLabel(other, { exact: true }).check();
    await page.click("#new summary");
    await page.fill("#pasted", await page.evaluate(() => navigator.clipboard.readText()));
    await page.click("#new button[type=submit]");
    await page.waitForURL(link);
    await says(page, "#who", who);
  }

  await page.click("#home");
  for (const [script, message] of [["# protocol: paxos\ncluster 3", /^Unknown protocol “paxos”/], ["# cluster 3", /^The script has no commands/]]) {
    await page.fill("#pasted", script);
    expect("the field's error", await page.locator("#pasted").evaluate((field) => field.validationMessage), message);
  }

  const changed = await page.evaluate(async () => {
    const [{ commandsUpTo, fromGolden, fromLink, toGolden, toLink }, { fetchStories, fetchStory }] = [await import("/script.js"), await import("/server.js")];
    const films = await Promise.all((await fetchStories()).map(({ id }) => fetchStory(id)));
    return films.flatMap((film) => film.takes.flatMap((_, take) => {
      const script = { protocol: film.protocol, commands: commandsUpTo(film, { take, step: Infinity }) };
      return [fromGolden(toGolden(film, take)), fromLink(toLink(script))].filter((read) => JSON.stringify(read) !== JSON.stringify(script));
    }));
  });
  expect("the stories that an export changes", JSON.stringify(changed), "[]");
});

check("a click on a bar heals its own link, and a double click acts once", async (page, address) => {
  for (const [count, links] of [[4, ["1-3", "2-4"]], [6, ["1-4", "2-5", "3-6"]], [9, ["1-5", "1-6", "2-6", "3-8"]]]) {
    const script = `${address}#raft&cluster+${count}&${links.map((link) => `cut+${link}`).join("&")}`;
    await load(page, script);
    for (const [index, link] of links.entries()) {
      const healed = `${script}&${links.slice(0, index + 1).map((link) => `heal+${link}`).join("&")}`;
      await page.mouse.click(...await center(page.locator(`[data-link="${link}"] .bar`)));
      await page.waitForURL(healed);
    }
  }

  await load(page, `${address}#raft&cluster+3`);
  const order = (name) => page.locator("#playground").getByRole("button", { name, exact: true });
  await page.getByLabel("Script command").fill("wipe 2");
  for (const [index, control] of [page.locator(`[data-link="1-2"]`), order("Cut 1–3"), order("Pause"), order("Kill"), order("Run"), order("100 ms")].entries()) {
    await doubleClick(page, control, () => says(page, "#count", new RegExp(`of ${index + 2}$`)));
  }
  await page.waitForURL(`${address}#raft&cluster+3&cut+1-2&cut+1-3&pause+1&kill+1&wipe+2&run+100ms&run+100ms`);
});

check("what people type stays text", async (page, address) => {
  const text = "<img src=x onerror=document.title='run'>";
  await page.goto(`${address}#raft&cluster+1&run+2s`);
  await page.fill("#playground input[data-key=value]", text);
  await page.locator("#playground").getByRole("button", { name: "Write", exact: true }).click();
  await says(page, "#members", /<img src=x/);
  expect("the number of images", await page.locator("img").count(), 0);
  expect("the title", await page.title(), /quorate lab/);
});

run();
