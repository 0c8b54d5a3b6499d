// A row for each member. Rows are updated in place, so that a button keeps the focus.
import { append, setAttributes, setText } from "./dom.js";
import { count, latency, period, size } from "./format.js";
import { canCut } from "./links.js";

/** @typedef {import("./view").Member} Member */
/** @typedef {import("./view").Order} Order */
/** @typedef {import("./view").View} View */
/** @typedef {import("./verdict").MemberDisplay} MemberDisplay */
/** @typedef {(order: Order) => void} Act */

/** @type {[string, (health: import("./view").MemberVerdict) => string | false][]} */
const FIGURES = [
  ["lag", ({ lag }) => lag !== null && count(lag)],
  ["fsync", ({ fsync_us }) => fsync_us !== null && latency(fsync_us)],
  ["round trip", ({ round_trip_us }) => round_trip_us !== null && latency(round_trip_us)],
  ["size", ({ size_bytes, quota_bytes }) => size_bytes !== null && size(size_bytes) + (quota_bytes ? ` of ${size(quota_bytes)}` : "")],
  ["disk free", ({ disk_free_bytes }) => disk_free_bytes !== null && size(disk_free_bytes)],
  ["certificate", ({ certificate_seconds: seconds }) => seconds !== null && (seconds < 0 ? "expired" : period(seconds))],
];

/** @type {Map<string, ReturnType<typeof createRow>>} */
const rows = new Map();

/**
 * @param {Element} list
 * @param {View} view
 * @param {MemberDisplay[]} members
 * @param {Act | null} act null if the page is read-only
 */
export function showMembers(list, view, members, act) {
  for (const [name, { item }] of rows) {
    if (members.some(({ member }) => member.name === name)) continue;
    item.remove();
    rows.delete(name);
  }
  list.classList.toggle("tls", members.some(({ health }) => typeof health?.certificate_seconds === "number"));
  for (const [index, display] of members.entries()) {
    const row = rows.get(display.member.name) ?? createRow(act);
    rows.set(display.member.name, row);
    // Moving an element removes its focus.
    if (list.children[index] !== row.item) list.insertBefore(row.item, list.children[index] ?? null);
    row.update(display, view);
  }
}

/** @param {Act | null} act */
function createRow(act) {
  const item = document.createElement("li");
  const identity = append(item, "div");
  const heading = append(identity, "h3");
  const [title, badge, detail] = [append(heading, "span"), append(heading, "span", "badge"), append(identity, "p")];
  const [process, progress] = [append(detail, "span"), append(detail, "span")];
  const figures = append(item, "dl");
  const values = FIGURES.map(([label]) => {
    const figure = append(figures, "div", label.replace(" ", "-"));
    append(figure, "dt", "", label);
    return append(figure, "dd");
  });
  const updateControls = act && createControls(append(item, "div", "orders"), act);
  const update = (/** @type {MemberDisplay} */ { member, health, name, role, tone }, /** @type {View} */ view) => {
    item.className = `${role} ${tone}`;
    setText(title, name);
    setText(badge, health && ![role, "up", "down", "unknown"].includes(health.state) ? `${role}, ${health.state}` : role);
    const positions = member.numbers.map((number, index) => number && `${view.numbers[index]} ${number}`);
    const era = member.era !== null && `${view.era} ${member.era}`;
    const isFrozen = !view.writes && role === "down" && view.links.some(({ between, state }) => state === "up" && between.includes(member.name));
    setText(process, [!view.writes && health?.version, connection(member), isFrozen && "but not responding"].filter(Boolean).join(", "));
    setText(progress, [era, ...positions].filter(Boolean).join(", "));
    FIGURES.forEach(([, format], index) => setText(values[index], (health && format(health)) || "–"));
    updateControls?.(member, view);
  };
  return { item, update };
}

/** @param {Member} member */
function connection({ pid, client, why, restart }) {
  if (pid !== null) return `${client.replace("http://", "")}, pid ${pid}`;
  return restart === null ? why : `${why}, restarting in ${restart} s`;
}

/**
 * Creates a member's buttons, and returns the function that updates them.
 * @param {Element} parent
 * @param {Act} act
 */
function createControls(parent, act) {
  return (/** @type {Member} */ { name, role, ours, pid, is_external }, /** @type {View} */ view) => {
    const links = view.links.filter((link) => link.between.includes(name) && canCut(view, link));
    const isIsolated = links.length > 0 && links.every((link) => link.state === "cut");
    /** @type {[string, boolean, Order[]][]} */
    const controls = [
      ["Kill", ours, [{ kill: name }]],
      role === "paused" ? ["Resume", ours, [{ continue: name }]] : ["Pause", ours, [{ pause: name }]],
      ["Start", pid === null && !is_external, [{ start: name }]],
      [isIsolated ? "Reconnect" : "Isolate", links.length > 0, links.map(({ between }) => (isIsolated ? { heal: between } : { cut: between }))],
    ];
    for (const [index, [text, isEnabled, orders]] of controls.entries()) {
      const button = parent.querySelectorAll("button")[index] ?? Object.assign(append(parent, "button"), { type: "button" });
      setText(button, text);
      // The `disabled` attribute would remove the focus.
      setAttributes(button, { "aria-label": `${text} ${name}`, "aria-disabled": String(!isEnabled) });
      button.onclick = isEnabled ? () => orders.forEach(act) : null;
    }
  };
}
