// The members in a ring. Pieces stay when something changes, so that a link can be clicked and keeps the focus.
import { drawLinks, drawVotes } from "./links.js";
import { colour, piece } from "./svg.js";

/** @typedef {[number, number]} Place */

const [WIDTH, HEIGHT] = [360, 260];
/** From so many members on there is less room for each. */
const MANY = 7;

const [links, votes, members] = ["links", "votes", "members"].map((kind) => piece("g", { class: kind }));
/** @type {Map<string, { group: SVGElement, circle: SVGElement, name: SVGElement, era: SVGElement }>} */
const rings = new Map();

/**
 * @param {Element} svg
 * @param {import("./view").View} view
 * @param {((order: import("./view").Order) => void) | null} act null: for looking only
 */
export function drawRing(svg, view, act) {
  if (!links.parentNode) svg.append(links, members, votes);
  const present = view.members.filter((member) => !member.removed);
  const radius = present.length < MANY ? 30 : 24;
  svg.classList.toggle("many", present.length >= MANY);
  const angles = present.map((_, index) => (2 * Math.PI * index) / present.length - Math.PI / 2);
  // The lowest of three is not as low as the first is high.
  const down = (1 - Math.max(0, ...angles.map(Math.sin))) / 2;
  const [wide, high] = [WIDTH / 2 - radius - 4, HEIGHT / 2 - radius - 4];
  /** @type {Map<string, Place>} */
  const places = new Map(present.map(({ name }, index) => {
    const angle = angles[index] ?? 0;
    return [name, [WIDTH / 2 + wide * Math.cos(angle), HEIGHT / 2 + high * (Math.sin(angle) + down)]];
  }));
  drawLinks(links, view, places, act);
  drawVotes(votes, view, places, radius);
  for (const [name, { group }] of rings) {
    if (!places.has(name)) {
      group.remove();
      rings.delete(name);
    }
  }
  for (const member of present) {
    const [x, y] = places.get(member.name) ?? [0, 0];
    const ring = rings.get(member.name) ?? create(member.name);
    ring.circle.setAttribute("r", String(radius));
    ring.group.setAttribute("class", `${member.role} ${colour(view.members, member.name)}`);
    ring.group.setAttribute("transform", `translate(${x} ${y})`);
    ring.era.textContent = member.era === null ? fitting(member.role, radius) : `${view.era} ${member.era}`;
  }
  const states = present.map((member) => `${member.name} ${member.role}`);
  const apart = view.links.filter(({ state }) => state !== "up" && state !== "new").map(({ between, state }) => `${between.join(" – ")} ${state}`);
  svg.setAttribute("aria-label", `${states.join(", ")}. Links: ${apart.join(", ") || "none cut or lost"}.`);
}

/** @param {string} name */
function create(name) {
  const group = piece("g", {});
  const ring = {
    group,
    circle: piece("circle", {}),
    name: piece("text", { y: 1, class: "name" }, short(name)),
    era: piece("text", { y: 15 }),
  };
  group.append(ring.circle, ring.name, ring.era);
  members.append(group);
  rings.set(name, ring);
  return ring;
}

/**
 * Its card says it, too.
 * @param {string} role
 * @param {number} radius
 */
function fitting(role, radius) {
  return role.length * 3.5 < radius ? role : "";
}

/** @param {string} name */
function short(name) {
  return name.length > 6 ? `${name.slice(0, 5)}…` : name;
}
