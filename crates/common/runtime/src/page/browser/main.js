// Shows what the events say, and sends orders.
import { showMembers } from "./members.js";
import { drawMinute } from "./minute.js";
import { drawRing } from "./ring.js";

/** @typedef {import("./view").View} View */

/**
 * @template {Element} T
 * @param {string} id
 * @param {new () => T} kind
 * @returns {T}
 */
function find(id, kind) {
  const element = document.getElementById(id);
  if (!(element instanceof kind)) throw new Error(`the page has no ${id}`);
  return element;
}

/** Whoever says nothing for so long is gone, or stands still. */
const SILENCE = 3000;

const key = location.hash.slice(1);
const state = find("state", HTMLElement);
const steady = find("steady", HTMLInputElement);
/** @type {View | null} */
let view = null;
/** When the steady writes were switched here: events that are on their way do not know of it. */
let switched = 0;
/** How much the members' clock is ahead of this one's. */
let ahead = 0;
/** When the last event came. */
let heard = Date.now();

/** @param {import("./view").Order} order */
async function act(order) {
  const refusal = find("refusal", HTMLElement);
  try {
    const answer = await fetch("order", { method: "POST", headers: { "x-quorate-key": key }, body: JSON.stringify(order) });
    refusal.textContent = answer.ok ? "" : await answer.text();
  } catch {
    refusal.textContent = "";
    lose();
  }
}

/** The server says nothing: what is shown is of the past. */
function lose() {
  if (document.body.classList.contains("gone")) return;
  document.body.classList.add("gone");
  const who = view?.title ?? "The server";
  const since = new Date(heard).toLocaleTimeString();
  const again = view?.writes ? "It may have exited. After a restart, open the new URL that it prints." : "This page reconnects automatically.";
  state.textContent = `${who} has not responded since ${since}. ${again}`;
}

/** @param {number} span in milliseconds */
function inWords(span) {
  const seconds = Math.max(0, Math.floor(span / 1000));
  if (seconds < 60) return "";
  return seconds < 7200 ? `, for ${Math.floor(seconds / 60)} min` : `, for ${Math.floor(seconds / 3600)} h`;
}

/** @param {View} now */
function sentence(now) {
  const reign = now.reigns.at(-1);
  const leader = reign && reign.to === null ? `${reign.leader} leads ${now.era} ${reign.era}${inWords(now.now - reign.from)}.` : "No leader.";
  if (!now.writes) return leader;
  const present = now.members.filter((member) => !member.removed);
  const there = present.filter((member) => member.era !== null && member.role !== "paused").length;
  return `${leader} ${there} of ${present.length} members are responding.`;
}

/** @type {Intl.DateTimeFormatOptions} */
const TO_THE_MILLISECOND = { hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3, hourCycle: "h23" };
const clock = new Intl.DateTimeFormat(undefined, TO_THE_MILLISECOND);
let told = "";

/** @param {import("./view").Sentence[]} story */
function tell(story) {
  const now = JSON.stringify(story);
  if (now === told) return;
  told = now;
  /** @type {{ at: number, text: string, routine: boolean, times: number }[]} */
  const lines = [];
  for (const { at, text, routine } of story.toReversed()) {
    const last = lines.at(-1);
    // Whoever finds no majority says so again and again.
    if (last?.text === text) last.times += 1;
    else lines.push({ at, text, routine, times: 1 });
  }
  find("story", HTMLOListElement).replaceChildren(...lines.map(({ at, text, routine, times }) => {
    const item = document.createElement("li");
    if (routine) item.className = "routine";
    const time = item.appendChild(document.createElement("time"));
    time.dateTime = new Date(at).toISOString();
    time.textContent = clock.format(at);
    item.append(` ${text}${times > 1 ? ` (${times} times)` : ""}`);
    return item;
  }));
}

/** @param {number} longest how long a client has waited, in milliseconds */
function tellWait(longest) {
  const seconds = longest < 1000 ? `${Math.round(longest)} ms` : `${(longest / 1000).toFixed(1)} s`;
  const text = longest > 0 ? `Maximum latency: ${seconds}.` : "";
  const element = find("longest", HTMLElement);
  if (element.textContent !== text) element.textContent = text;
}

/** @param {View} now */
function show(now) {
  view = now;
  ahead = now.now - Date.now();
  const acts = key && now.writes ? act : null;
  if (document.title !== now.title) document.title = find("title", HTMLElement).textContent = now.title;
  const said = sentence(now);
  // Said aloud by a screen reader, so only when it changes.
  if (state.textContent !== said) state.textContent = said;
  drawRing(find("ring", SVGSVGElement), now, acts);
  showMembers(find("members", HTMLUListElement), now, acts);
  tell(now.story);
  find("write", HTMLFormElement).hidden = find("cutting", HTMLElement).hidden = !acts;
  find("change", HTMLElement).hidden = !acts || !now.members_change;
  find("writes", HTMLElement).hidden = !now.writes;
  find("looking", HTMLElement).hidden = !now.writes || key !== "";
  if (Date.now() - switched > 500) steady.checked = now.writes_steadily ?? false;
}

find("add", HTMLButtonElement).addEventListener("click", () => act("add"));
find("remove", HTMLButtonElement).addEventListener("click", () => act("remove"));
steady.addEventListener("change", () => {
  switched = Date.now();
  act({ steady: steady.checked });
});
find("write", HTMLFormElement).addEventListener("submit", (event) => {
  event.preventDefault();
  act({ write: find("text", HTMLInputElement).value });
});

// A running member ends each answer, and the browser asks again.
const events = new EventSource("events");
/** The latest event that is not shown yet: a browser that has much to do skips those before it. */
let latest = "";
function catchUp() {
  if (latest) show(JSON.parse(latest));
  latest = "";
}
events.addEventListener("message", (event) => {
  heard = Date.now();
  document.body.classList.remove("gone");
  if (!latest) requestAnimationFrame(catchUp);
  latest = event.data;
});
setInterval(() => {
  if (Date.now() - heard > SILENCE) lose();
  else if (view) tellWait(drawMinute(find("minute", SVGSVGElement), view, Date.now() + ahead));
}, 100);
