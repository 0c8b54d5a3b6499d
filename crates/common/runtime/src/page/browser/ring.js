// The members in a ring. Elements are updated in place, so that a link can be clicked and keeps the focus.
import { setAttributes, setText, shape } from "./dom.js";
import { drawLinks, drawVotes, listenToLinks } from "./links.js";
import { MANY_MEMBERS } from "./verdict.js";

const [WIDTH, HEIGHT] = [380, 270];
/** Half axes of the ring. They leave room for the labels. */
const [RADIUS_X, RADIUS_Y] = [124, 94];
/** Symbols that distinguish the states without color. */
const SYMBOLS = new Map([["leader", "★"], ["down", "✕"], ["paused", "‖"], ["silent", "?"], ["warning", "!"], ["critical", "!"], ["unknown", "?"]]);

const [links, votes, nodes] = ["links", "votes", "members"].map((kind) => shape("g", { class: kind }));

/**
 * @param {SVGSVGElement} svg
 * @param {import("./view").View} view
 * @param {import("./verdict").MemberDisplay[]} members
 * @param {import("./members").Act | null} act null if the page is read-only
 */
export function drawRing(svg, view, members, act) {
  if (!links.parentNode) {
    svg.append(links, nodes, votes);
    listenToLinks(svg);
  }
  const radius = members.length < MANY_MEMBERS ? 19 : 13;
  svg.classList.toggle("many", members.length >= MANY_MEMBERS);
  const angles = members.map((_, index) => (2 * Math.PI * index) / members.length - Math.PI / 2);
  // Center the ring vertically even if no member is at its bottom.
  const offset = (1 - Math.max(...angles.map(Math.sin))) / 2;
  /** @type {import("./links").Places} */
  const places = new Map();
  while (nodes.childElementCount > members.length) nodes.lastElementChild?.remove();
  for (const [index, { member, name, label, role, tone }] of members.entries()) {
    const [x, y] = [WIDTH / 2 + RADIUS_X * Math.cos(angles[index]), HEIGHT / 2 + RADIUS_Y * (Math.sin(angles[index]) + offset)];
    places.set(member.name, [x, y]);
    const node = nodes.children[index] ?? createNode();
    const [title, circle, symbol, text] = node.children;
    setAttributes(node, { class: `${role} ${tone}`, transform: `translate(${x} ${y})` });
    setAttributes(circle, { r: radius });
    setAttributes(text, { y: y < HEIGHT / 2 ? -radius - 7 : radius + 16 });
    setText(title, `${name}: ${role}`);
    setText(symbol, SYMBOLS.get(role) ?? SYMBOLS.get(tone) ?? "");
    setText(text, label);
  }
  drawLinks(links, view, places, act);
  drawVotes(votes, view, places, radius);
  const roles = members.map(({ name, role }) => `${name} ${role}`);
  const broken = view.links.filter(({ state }) => state !== "up" && state !== "new").map(({ between, state }) => `${between.join(" – ")} ${state}`);
  setAttributes(svg, { "aria-label": `${roles.join(", ")}. Links: ${broken.join(", ") || "none cut or lost"}.` });
}

function createNode() {
  const node = nodes.appendChild(shape("g", {}));
  node.append(shape("title", {}), shape("circle", {}), shape("text", { class: "symbol", y: 6 }), shape("text", { class: "name" }));
  return node;
}
