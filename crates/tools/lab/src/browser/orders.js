// The panel of the playground: what can be ordered at this moment.
import { leaders } from "./moments.js";
import { part } from "./svg.js";
import { say } from "./words.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./film").Moment} Moment */
/** @typedef {import("./film").Member} Member */
/** @typedef {(commands: string[], beside: Element) => void} Act */

/** So many kinds of messages are listed. */
const LISTED = 6;
/** The most members that a cluster can have here. */
const MEMBERS_MAX = 9;
/** The keys of the buttons that may be pressed in quick succession. */
const REPEATABLE = /^(timer|short|second|undo|write|all|hop|deliver .*)$/;

/** The key of the button that was pressed last. */
let pressedKey = "";

/** What people typed stays when the panel is made anew. */
const value = part("input", { type: "text", value: "x=1", maxlength: 100, autocomplete: "off", size: 8, "data-key": "value" });
const typed = part("input", { type: "text", maxlength: 400, autocomplete: "off", spellcheck: "false", placeholder: "run 2s", "data-key": "typed" });

/**
 * @param {Element} panel
 * @param {{ film: Film, moment: Moment, chosen: number, canUndo: boolean }} now
 * @param {{ act: Act, undo: () => void, choose: (id: number) => void }} orders
 */
export function showOrders(panel, { film, moment, chosen, canUndo }, { act, undo, choose }) {
  const member = moment.members.find((one) => one.id === chosen) ?? moment.members[0];
  const focused = document.activeElement;
  const key = panel.contains(focused) ? focused?.getAttribute("data-key") : null;
  panel.replaceChildren(
    timeOrders(moment, act, order("undo", say("undo"), canUndo, undo)),
    memberOrders(film, moment, member, act, choose),
    linkOrders(moment, member.id, act),
    messageOrders(moment, act),
    anyOrder(act),
  );
  const again = key ? panel.querySelector(`[data-key="${key}"]`) : null;
  if (again instanceof HTMLElement) again.focus({ preventScroll: true });
}

/**
 * A button. One that is disabled for good would lose the focus that it has.
 * @param {string} key by which it keeps the focus
 * @param {string} text
 * @param {boolean} may
 * @param {(beside: Element) => void} press
 */
function order(key, text, may, press) {
  const button = part("button", { type: "button", "data-key": key, "aria-disabled": String(!may) }, text);
  // The first click of a double click may put another button under the pointer, such as "Wipe disk" after "Kill".
  button.addEventListener("click", (event) => {
    if (event.detail > 1 && !(key === pressedKey && REPEATABLE.test(key))) return;
    pressedKey = key;
    if (may) press(button.parentElement ?? button);
  });
  button.addEventListener("keydown", (event) => {
    if (event.repeat && event.key === "Enter" && !REPEATABLE.test(key)) event.preventDefault();
  });
  return button;
}

/**
 * @param {string} name
 * @param {(Node | string)[]} inside
 */
function group(name, ...inside) {
  return part("div", { class: "group", role: "group", "aria-label": name }, part("span", {}, name), part("div", { class: "orders" }, ...inside));
}

/**
 * @param {Moment} moment
 * @param {Act} act
 * @param {Node} undo
 */
function timeOrders(moment, act, undo) {
  const waiting = moment.members.filter((member) => member.timer !== null && member.role !== "down" && member.role !== "paused");
  const [first] = waiting.sort((a, b) => (a.timer ?? 0) - (b.timer ?? 0));
  const timer = first ? say("timer_of", first.id, Math.ceil(first.timer ?? 0)) : say("timer");
  return group(say("time"),
    order("timer", timer, first !== undefined, (beside) => act([`expire ${first.id}`], beside)),
    order("short", say("short"), true, (beside) => act(["run 100ms"], beside)),
    order("second", say("second"), true, (beside) => act(["run 1s"], beside)),
    undo);
}

/**
 * @param {Film} film
 * @param {Moment} moment
 * @param {Member} member
 * @param {Act} act
 * @param {(id: number) => void} choose
 */
function memberOrders(film, moment, member, act, choose) {
  const choice = part("select", { "aria-label": say("member"), "data-key": "choice" });
  choice.append(...moment.members.map(({ id }) => new Option(String(id), String(id), false, id === member.id)));
  choice.addEventListener("change", () => choose(Number(choice.value)));
  const simple = (/** @type {string} */ key, /** @type {string} */ text, /** @type {string} */ command) =>
    order(key, text, true, (beside) => act([command], beside));
  const { id } = member;
  value.setAttribute("aria-label", say("value"));
  const parts = member.role === "down"
    ? [simple("life", say("restart"), `restart ${id}`), simple("wipe", say("wipe"), `wipe ${id}`)]
    : [
        value,
        order("write", say("write"), true, (beside) => write(id, act, beside)),
        member.role === "paused" ? simple("pause", say("resume"), `resume ${id}`) : simple("pause", say("pause_it"), `pause ${id}`),
        simple("life", say("kill"), `kill ${id}`),
        simple("power", say("crash"), `crash ${id}`),
      ];
  const leader = leaders(moment)[0];
  if (film.protocol === "raft" && leader) {
    const added = Math.max(...moment.members.map((one) => one.id)) + 1;
    if (leader.id !== id && member.role === "follower") parts.push(simple("lead", say("transfer"), `transfer ${leader.id} ${id}`));
    if (added <= MEMBERS_MAX) parts.push(order("add", say("add"), true, (beside) => act([`join ${added}`, `change ${leader.id} "add ${added}"`], beside)));
  }
  return group(say("member"), choice, ...parts);
}

/**
 * A client of `member` writes. The next value is another one.
 * @param {number} member
 * @param {Act} act
 * @param {Element} beside
 */
function write(member, act, beside) {
  act([`propose ${member} "${value.value.replace(/["\\]/g, "\\$&")}"`], beside);
  value.value = value.value.replace(/\d+$/, (digits) => String(Number(digits) + 1));
}

/**
 * @param {Moment} moment
 * @param {number} id
 * @param {Act} act
 */
function linkOrders(moment, id, act) {
  const others = moment.members.filter((member) => member.id !== id);
  const links = others.map((other) => {
    const command = linkOrder(moment, id, other.id);
    const text = say(command.startsWith("heal") ? "heal" : "cut", id, other.id);
    return order(`link-${other.id}`, text, true, (beside) => act([command], beside));
  });
  const all = order("heal", say("heal_all"), moment.cut.length > 0, (beside) => act(["heal"], beside));
  return group(say("links", id), ...links, order("isolate", say("isolate"), others.length > 1, (beside) => act([`isolate ${id}`], beside)), all);
}

/**
 * The command that cuts a link, or heals it.
 * @param {Moment} moment
 * @param {number} a
 * @param {number} b
 */
export function linkOrder(moment, a, b) {
  const isCut = moment.cut.some(([from, to]) => (from === a && to === b) || (from === b && to === a));
  return `${isCut ? "heal" : "cut"} ${a}-${b}`;
}

/**
 * What selects the oldest message of this kind on its link.
 * @param {Moment["flying"][number]} flight
 */
export function selecting(flight) {
  return `from=${flight.from} to=${flight.to} ${flight.name} count=1`;
}

/**
 * @param {Moment} moment
 * @param {Act} act
 */
function messageOrders(moment, act) {
  /** @type {Map<string, Moment["flying"][number]>} */
  const kinds = new Map();
  for (const flight of moment.flying) if (!kinds.has(selecting(flight))) kinds.set(selecting(flight), flight);
  const any = kinds.size > 0;
  const all = group(say("messages"),
    ...(any ? [] : [part("span", { class: "none" }, say("none_flying"))]),
    order("all", say("all"), any, (beside) => act(["stabilize"], beside)),
    order("hop", say("hop"), any, (beside) => act(["deliver"], beside)));
  const list = part("ul", { class: "flights" });
  for (const [selected, flight] of [...kinds].slice(0, LISTED)) {
    const text = `${flight.from} → ${flight.to} ${flight.text}`;
    const deliver = order(`deliver ${selected}`, say("deliver"), true, (beside) => act([`deliver ${selected}`], beside));
    const lose = order(`lose ${selected}`, say("lose"), true, (beside) => act([`drop ${selected}`], beside));
    deliver.setAttribute("aria-label", `${say("deliver")}: ${text}`);
    lose.setAttribute("aria-label", `${say("lose")}: ${text}`);
    list.append(part("li", {}, deliver, lose, part("span", { lang: "en" }, text)));
  }
  if (kinds.size > LISTED) list.append(part("li", {}, say("more", kinds.size - LISTED)));
  return part("div", {}, all, list);
}

/** @param {Act} act */
function anyOrder(act) {
  const form = part("form", { class: "orders" }, part("label", {}, say("command"), " ", typed), part("button", { "data-key": "go" }, say("go")));
  form.addEventListener("click", (event) => {
    if (event.detail > 1 && event.target instanceof HTMLButtonElement) event.preventDefault();
  });
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    const command = typed.value.trim();
    if (command) act([command], form);
  });
  return form;
}
