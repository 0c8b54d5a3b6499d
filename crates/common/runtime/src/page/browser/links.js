// The links between members, and the votes that are sent over them.
import { setAttributes, setText, shape } from "./dom.js";
import { markPointed, placeMarks, pointedAt } from "./pointing.js";

/** @typedef {import("./view").Link} Link */
/** @typedef {import("./view").View} View */
/** @typedef {Map<string, [number, number]>} Places */

/** Time since the last message for which a link pulses, in milliseconds. ZooKeeper's leaders ping once a second. */
const BEAT = 1600;
/** Time for a vote to move to its candidate, and until it disappears, in milliseconds. */
const [TRAVEL, SHOWN] = [500, 3000];

/**
 * @typedef {object} Line
 * @property {SVGElement} element
 * @property {import("./pointing").Segment} segment
 * @property {import("./pointing").Spot | null} mark the position of the cross, if the link is cut
 * @property {() => void} toggle
 * @property {SVGElement} title
 * @property {SVGElement[]} lines
 * @property {SVGElement} cross
 * @property {number} heard
 * @property {number} at when `heard` last changed
 * @property {Link} link
 */

/** @type {Map<string, Line>} */
const lines = new Map();

/** @param {SVGSVGElement} svg */
export function listenToLinks(svg) {
  markPointed(svg, () => [...lines.values()]);
  svg.addEventListener("click", (event) => pointedAt(svg, event, [...lines.values()])?.toggle());
}

/**
 * @param {Element} parent
 * @param {View} view
 * @param {Places} places
 * @param {((order: import("./view").Order) => void) | null} act
 */
export function drawLinks(parent, view, places, act) {
  const now = Date.now();
  const links = view.links.filter(({ between }) => between.every((name) => places.has(name)));
  const present = new Set(links.map(keyOf));
  for (const [key, { element }] of lines) {
    if (!present.has(key)) {
      element.remove();
      lines.delete(key);
    }
  }

  const segments = links.map(({ between }) => /** @type {import("./pointing").Segment} */ (between.map((name) => places.get(name))));
  const marks = links.some(({ state }) => state === "cut") ? placeMarks(segments) : [];
  for (const [index, link] of links.entries()) {
    const control = canCut(view, link) ? act : null;
    const line = lines.get(keyOf(link)) ?? create(parent, link, control);
    line.segment = segments[index];
    line.mark = link.state === "cut" ? marks[index] : null;
    line.link = link;
    if (line.heard !== link.heard) [line.heard, line.at] = [link.heard, now];
    const [one, other] = link.between;
    const follows = (/** @type {string} */ name, /** @type {string} */ leader) => view.members.some((member) => member.name === name && member.follows === leader);
    // The pulse goes from the leader to its follower.
    const [from, to] = follows(one, other) ? [other, one] : [one, other];
    const isFollowed = follows(to, from);
    const [[x1, y1], [x2, y2]] = [places.get(from) ?? [0, 0], places.get(to) ?? [0, 0]];
    for (const segment of line.lines) setAttributes(segment, { x1, y1, x2, y2 });
    setAttributes(line.cross, { transform: `translate(${(line.mark ?? [(x1 + x2) / 2, (y1 + y2) / 2]).join(" ")})` });
    const beats = link.state !== "cut" && now - line.at < BEAT;
    setAttributes(line.element, { class: `link ${link.state}${isFollowed ? " followed" : ""}${isFollowed && beats ? " beats" : ""}` });
    setText(line.title, `${one} – ${other}: ${WORDS[link.state]}`);
    if (control) setAttributes(line.element, { "aria-label": `${link.state === "cut" ? "Heal" : "Cut"} the link between ${one} and ${other}`, "aria-pressed": String(link.state === "cut") });
  }
}

/**
 * `quorate dev` can drop only the traffic between its own processes.
 * @param {View} view
 * @param {Link} link
 */
export function canCut(view, { between }) {
  return !view.members.some(({ name, is_external }) => is_external && between.includes(name));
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
  const group = shape("g", act ? { role: "button", tabindex: 0 } : {});
  const [title, wire, pulse, touch] = [shape("title", {}), shape("line", { class: "wire" }), shape("line", { class: "pulse" }), shape("line", { class: "touch" })];
  const cross = shape("path", { class: "cross", d: "M-7-7 7 7M-7 7 7-7" });
  group.append(title, wire, pulse, cross, touch);
  parent.append(group);
  const toggle = () => act?.(line.link.state === "cut" ? { heal: line.link.between } : { cut: line.link.between });
  /** @type {Line} */
  const line = { element: group, segment: [[0, 0], [0, 0]], mark: null, toggle, title, lines: [wire, pulse, touch], cross, heard: link.heard, at: 0, link };
  group.addEventListener("keydown", (event) => {
    if (event.key === "Enter" || event.key === " ") {
      event.preventDefault();
      toggle();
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
    const mark = shape("g", { class: yes ? "yes" : "no", transform: `translate(${start[0] + dx * part} ${start[1] + dy * part})` });
    mark.append(shape("title", {}, `${from} ${yes ? "voted for" : "rejected"} ${to}`), shape("circle", { r: 9 }), shape("text", { y: 4 }, yes ? "✓" : "✗"));
    marks.push(mark);
  }
  if (marks.length || parent.childElementCount) parent.replaceChildren(...marks);
}
