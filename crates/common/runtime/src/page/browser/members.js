// A card for each member. Cards stay when numbers change, so that a button keeps the focus.
import { colour } from "./svg.js";

/** @typedef {import("./view").Member} Member */
/** @typedef {(order: import("./view").Order) => void} Act */

/**
 * @typedef {object} Card
 * @property {HTMLLIElement} item
 * @property {(member: Member, view: import("./view").View) => void} show
 */

/** @type {Map<string, Card>} */
const cards = new Map();

/**
 * @param {Element} list
 * @param {import("./view").View} view
 * @param {Act | null} act null: for looking only
 */
export function showMembers(list, view, act) {
  const present = view.members.filter((member) => !member.removed);
  for (const [name, { item }] of cards) {
    if (present.some((member) => member.name === name)) continue;
    item.remove();
    cards.delete(name);
  }
  for (const [place, member] of present.entries()) {
    const card = cards.get(member.name) ?? create(member.name, act);
    cards.set(member.name, card);
    // One that is moved loses the focus.
    if (list.children[place] !== card.item) list.insertBefore(card.item, list.children[place] ?? null);
    card.show(member, view);
  }
}

/**
 * @param {Member} member
 * @param {import("./view").View} view
 */
function whereabouts(member, view) {
  if (!view.writes) return member.why ?? "";
  if (member.pid !== null) return `${member.client.replace("http://", "")}, pid ${member.pid}`;
  const again = member.restart === null ? "" : `, restarting in ${member.restart} s`;
  return `${member.why ?? "not running"}${again}`;
}

/**
 * @param {string} name
 * @param {Act | null} act
 * @returns {Card}
 */
function create(name, act) {
  const item = document.createElement("li");
  const heading = item.appendChild(document.createElement("h3"));
  heading.append(`${name} `);
  const role = heading.appendChild(document.createElement("span"));
  role.className = "role";
  const [numbers, place] = [item.appendChild(document.createElement("p")), item.appendChild(document.createElement("p"))];
  const orders = document.createElement("p");
  orders.className = "orders";
  const call = (/** @type {HTMLButtonElement} */ made, /** @type {string} */ text) => {
    if (made.textContent === text) return;
    made.textContent = text;
    made.setAttribute("aria-label", `${text} ${name}`);
  };
  const button = (/** @type {string} */ text, /** @type {() => import("./view").Order | import("./view").Order[]} */ order) => {
    const made = orders.appendChild(document.createElement("button"));
    made.type = "button";
    call(made, text);
    // One that is disabled for good would lose the focus that it has.
    made.addEventListener("click", () => {
      if (made.getAttribute("aria-disabled") !== "true") [order()].flat().forEach((order) => act?.(order));
    });
    return made;
  };
  const kill = button("Kill", () => ({ kill: name }));
  let paused = false;
  const pause = button("Pause", () => (paused ? { continue: name } : { pause: name }));
  const start = button("Start", () => ({ start: name }));
  /** @type {import("./view").Link[]} */
  let links = [];
  let alone = false;
  const apart = button("Isolate", () => links.map(({ between }) => (alone ? { heal: between } : { cut: between })));
  if (act) item.append(orders);
  return {
    item,
    show(member, view) {
      item.className = `${member.role} ${colour(view.members, name)}`;
      role.textContent = member.role;
      const known = member.numbers.flatMap((number, place) => (number ? [`${view.numbers[place]} ${number}`] : []));
      if (member.era !== null) known.unshift(`${view.era} ${member.era}`);
      numbers.textContent = known.join(", ");
      place.textContent = whereabouts(member, view);
      paused = member.role === "paused";
      links = view.links.filter(({ between }) => between.includes(name));
      alone = links.length > 0 && links.every((link) => link.state === "cut");
      call(pause, paused ? "Resume" : "Pause");
      call(apart, alone ? "Reconnect" : "Isolate");
      const allow = (/** @type {HTMLButtonElement} */ made, /** @type {boolean} */ may) => made.setAttribute("aria-disabled", String(!may));
      allow(kill, member.ours);
      allow(pause, member.ours);
      allow(start, member.pid === null);
      allow(apart, links.length > 0);
    },
  };
}
