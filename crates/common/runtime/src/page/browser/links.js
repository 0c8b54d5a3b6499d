// What stands between members, and the votes that pass.
import { piece } from "./svg.js";

/** @typedef {import("./view").Link} Link */
/** @typedef {import("./view").View} View */
/** @typedef {Map<string, [number, number]>} Places */

/** Something passes as long as more was heard within this time, in milliseconds. ZooKeeper's leaders ping once a second. */
const BEAT = 1600;
/** A vote is on its way for so long, and is then shown beside the candidate. */
const [TRAVEL, SHOWN] = [500, 3000];

/**
 * @typedef {object} Line
 * @property {SVGElement} group
 * @property {SVGElement} title
 * @property {SVGElement[]} lines
 * @property {SVGElement} cross
 * @property {number} heard
 * @property {number} at when more was heard last
 * @property {Link} link
 */

/** @type {Map<string, Line>} */
const lines = new Map();

/**
 * @param {Element} parent
 * @param {View} view
 * @param {Places} places
 * @param {((order: import("./view").Order) => void) | null} act
 */
export function drawLinks(parent, view, places, act) {
  const now = Date.now();
  const present = new Set(view.links.filter(({ between }) => between.every((name) => places.has(name))).map(keyOf));
  for (const [key, { group }] of lines) {
    if (!present.has(key)) {
      group.remove();
      lines.delete(key);
    }
  }
  for (const link of view.links.filter((link) => present.has(keyOf(link)))) {
    const line = lines.get(keyOf(link)) ?? create(parent, link, act);
    line.link = link;
    if (line.heard !== link.heard) [line.heard, line.at] = [link.heard, now];
    const [one, other] = link.between;
    const follows = (/** @type {string} */ name, /** @type {string} */ leader) => view.members.some((member) => member.name === name && member.follows === leader);
    // The pulse goes from the leader to its follower.
    const [from, to] = follows(one, other) ? [other, one] : [one, other];
    const isFollowed = follows(to, from);
    const [[x1, y1], [x2, y2]] = [places.get(from) ?? [0, 0], places.get(to) ?? [0, 0]];
    for (const piece of line.lines) set(piece, { x1, y1, x2, y2 });
    set(line.cross, { transform: `translate(${(x1 + x2) / 2} ${(y1 + y2) / 2})` });
    const beats = link.state !== "cut" && now - line.at < BEAT;
    set(line.group, { class: `link ${link.state}${isFollowed ? " followed" : ""}${isFollowed && beats ? " beats" : ""}` });
    const told = `${one} – ${other}: ${WORDS[link.state]}`;
    if (line.title.textContent !== told) line.title.textContent = told;
    if (act) set(line.group, { "aria-label": `${link.state === "cut" ? "Heal" : "Cut"} the link between ${one} and ${other}`, "aria-pressed": String(link.state === "cut") });
  }
}

/** @type {Record<Link["state"], string>} */
const WORDS = { new: "never connected", up: "connected", lost: "connection lost", refused: "connection refused", cut: "cut" };

/** @param {Link} link */
function keyOf({ between }) {
  return JSON.stringify(between);
}

/**
 * @param {Element} parent
 * @param {Link} link
 * @param {((order: import("./view").Order) => void) | null} act
 */
function create(parent, link, act) {
  const group = piece("g", act ? { role: "button", tabindex: 0 } : {});
  const [title, wire, pulse, touch] = [piece("title", {}), piece("line", { class: "wire" }), piece("line", { class: "pulse" }), piece("line", { class: "touch" })];
  const cross = piece("path", { class: "cross", d: "M-7-7 7 7M-7 7 7-7" });
  group.append(title, wire, pulse, cross, touch);
  parent.append(group);
  /** @type {Line} */
  const line = { group, title, lines: [wire, pulse, touch], cross, heard: link.heard, at: 0, link };
  const change = () => act?.(line.link.state === "cut" ? { heal: line.link.between } : { cut: line.link.between });
  group.addEventListener("click", change);
  group.addEventListener("keydown", (event) => {
    if (event.key === "Enter" || event.key === " ") {
      event.preventDefault();
      change();
    }
  });
  lines.set(keyOf(link), line);
  return line;
}

/**
 * @param {Element} parent
 * @param {View} view
 * @param {Places} places
 * @param {number} radius
 */
export function drawVotes(parent, view, places, radius) {
  const still = matchMedia("(prefers-reduced-motion: reduce)").matches;
  const marks = [];
  for (const { at, from, to, yes } of view.votes) {
    const [start, end, age] = [places.get(from), places.get(to), view.now - at];
    if (!start || !end || age > SHOWN) continue;
    const [dx, dy] = [end[0] - start[0], end[1] - start[1]];
    const way = 1 - (radius + 12) / Math.hypot(dx, dy);
    const part = still ? way : Math.max(0, Math.min(1, age / TRAVEL)) * way;
    const mark = piece("g", { class: yes ? "yes" : "no", transform: `translate(${start[0] + dx * part} ${start[1] + dy * part})` });
    mark.append(piece("title", {}, `${from} ${yes ? "voted for" : "rejected"} ${to}`), piece("circle", { r: 9 }), piece("text", { y: 4 }, yes ? "✓" : "✗"));
    marks.push(mark);
  }
  if (marks.length || parent.childElementCount) parent.replaceChildren(...marks);
}

/**
 * Only what differs: an attribute that is set anew begins its animation again.
 * @param {Element} element
 * @param {Record<string, string | number>} attributes
 */
function set(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (element.getAttribute(name) !== String(value)) element.setAttribute(name, String(value));
  }
}
