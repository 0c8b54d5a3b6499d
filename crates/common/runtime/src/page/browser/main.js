// Receives the server's views, displays them, and sends the commands of `quorate dev`.
import { append, find, setItems, setText } from "./dom.js";
import { latency } from "./format.js";
import { showMembers } from "./members.js";
import { drawMinute } from "./minute.js";
import { drawPlots } from "./plots.js";
import { drawRing } from "./ring.js";
import { describeMembers, showBanner, showVerdict } from "./verdict.js";

/** @typedef {import("./view").View} View */

/** Time without an event after which the server counts as unreachable. */
const TIMEOUT_MS = 3000;
const CLOCK = new Intl.DateTimeFormat(undefined, { hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 3, hourCycle: "h23" });

const key = location.hash.slice(1);
const steady = find("steady", HTMLInputElement);
/** @type {View | null} */
let view = null;
/** The latest event, until it is displayed. A busy browser skips the earlier ones. */
let pending = "";
/** When continuous writes were last toggled. Events in flight still have the old value. */
let toggledAt = 0;
let receivedAt = Date.now();

find("add", HTMLButtonElement).addEventListener("click", () => act("add"));
steady.addEventListener("change", () => {
  toggledAt = Date.now();
  act({ steady: steady.checked });
});
find("write", HTMLFormElement).addEventListener("submit", (event) => {
  event.preventDefault();
  act({ write: find("text", HTMLInputElement).value });
});
// The first click of a double click changes what lies under the pointer, and a held key would repeat a command.
addEventListener("click", (event) => event.detail > 1 && ignoreRepetition(event), true);
addEventListener("keydown", (event) => event.repeat && ["Enter", " "].includes(event.key) && ignoreRepetition(event), true);
// A browser does not reload the page if only the key in its URL changes.
addEventListener("hashchange", () => location.reload());
subscribe();
setInterval(() => Date.now() - receivedAt > TIMEOUT_MS && showUnreachable(), 250);

/** @param {Event} event */
function ignoreRepetition(event) {
  if (!(event.target instanceof Element && event.target.closest("button[type=button], #ring"))) return;
  event.preventDefault();
  event.stopPropagation();
}

/** A member ends each response after one event, and the browser reconnects. */
function subscribe() {
  const events = new EventSource("events");
  events.addEventListener("message", (event) => {
    receivedAt = Date.now();
    // Unlike an animation frame, a timer also updates the title of a background tab.
    if (!pending) setTimeout(showPending, 20);
    pending = event.data;
  });
  // The browser gives up after an HTTP error, such as a proxy's 502.
  events.addEventListener("error", () => events.readyState === EventSource.CLOSED && setTimeout(subscribe, 1000));
}

function showPending() {
  const json = pending;
  pending = "";
  view = /** @type {View} */ (JSON.parse(json));
  const [members, control] = [describeMembers(view), key && view.writes ? act : null];
  document.body.className = control ? "controls" : "";
  showVerdict(view, members);
  if (document.hidden) return;
  showMembers(find("members", HTMLElement), view, members, control);
  drawRing(find("ring", SVGSVGElement), view, members, control);
  drawPlots(view);
  const longestMs = drawMinute(find("minute", SVGSVGElement), view, members);
  setText(find("longest", HTMLElement), longestMs > 0 ? `Maximum latency: ${latency(longestMs * 1000)}.` : "");
  setText(find("scope", HTMLElement), view.writes ? "all members" : "this member");
  showEvents(view.story);
  find("write", HTMLFormElement).hidden = find("cutting", HTMLElement).hidden = !control;
  find("change", HTMLElement).hidden = !control || !view.members_change;
  offerRemoval(members.findLast(({ role }) => role !== "removed"));
  find("writes", HTMLElement).hidden = !view.writes;
  find("own-links", HTMLElement).hidden = Boolean(view.writes);
  find("looking", HTMLElement).hidden = !view.writes || key !== "";
  if (view.writes_steadily === steady.checked) toggledAt = 0;
  if (Date.now() - toggledAt > 10_000) steady.checked = view.writes_steadily ?? false;
}

/**
 * The command names the member that the button shows, whatever has changed since.
 * @param {import("./verdict").MemberDisplay | undefined} last
 */
function offerRemoval(last) {
  const button = find("remove", HTMLButtonElement);
  setText(button, `Remove the last member${last ? ` (${last.label})` : ""}`);
  button.onclick = last ? () => act({ remove: last.member.id }) : null;
}

/** @param {import("./view").Sentence[]} events */
function showEvents(events) {
  /** @type {(import("./view").Sentence & { times: number })[]} */
  const lines = [];
  for (const event of events.toReversed()) {
    const last = lines.at(-1);
    // A member without a quorum repeats the same event.
    if (last?.text === event.text) last.times += 1;
    else lines.push({ ...event, times: 1 });
  }
  setItems(find("story", HTMLElement), lines, (item, { at, text, routine, times }) => {
    const date = new Date(at);
    Object.assign(append(item, "time", "", CLOCK.format(at)), { dateTime: date.toISOString(), title: date.toLocaleString() });
    append(item, "span", routine ? "routine" : "", ` ${text}${times > 1 ? ` (${times} times)` : ""}`);
  });
}

function showUnreachable() {
  document.body.classList.add("gone");
  const [subject, advice] = view?.writes
    ? [view.title, "After a restart, open the new URL that it prints."]
    : ["This member", "Open the page of another member, or wait for this one to reconnect."];
  const headline = `${subject} has not responded since ${new Date(receivedAt).toLocaleTimeString()}.`;
  showBanner(view?.title ?? "Quorate", "critical", headline, `The data below is out of date. ${advice}`);
}

/** @param {import("./view").Order} order */
async function act(order) {
  const refusal = find("refusal", HTMLElement);
  try {
    const response = await fetch("order", { method: "POST", headers: { "x-quorate-key": key }, body: JSON.stringify(order) });
    refusal.textContent = response.ok ? "" : await response.text();
  } catch {
    refusal.textContent = "";
    showUnreachable();
  }
}
