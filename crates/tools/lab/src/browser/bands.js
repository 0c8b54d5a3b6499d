// ZooKeeper's groups in the ring: a band behind the members of each, and beside it how many of its votes are there.
import { piece } from "./svg.js";
import { say } from "./words.js";

/** @typedef {import("./groups.js").Group} Group */

/**
 * @param {Group[]} groups whose members stand beside each other
 * @param {Map<number, number>} angles of the members
 * @param {{ x: number, y: number, away: number, radius: number }} ring its middle, how far from there the members stand, and how large they are
 */
export function drawBands(groups, angles, { x, y, away, radius }) {
  return groups.map(({ group, ids, all, near, decides }) => {
    const [first, last] = [angles.get(ids[0]) ?? 0, angles.get(ids[ids.length - 1]) ?? 0];
    const at = (/** @type {number} */ angle, /** @type {number} */ far) => [x + far * Math.cos(angle), y + far * Math.sin(angle)];
    const [begin, end] = [at(first, away), at(last, away)];
    // A group of one is a dot.
    const way = ids.length === 1 ? "h.01" : `A${away} ${away} 0 ${last - first > Math.PI ? 1 : 0} 1 ${end.join(" ")}`;
    const [left, top] = at((first + last) / 2, away + radius + 30);
    const side = left > x + 60 ? "start" : left < x - 60 ? "end" : "middle";
    const line = (/** @type {string} */ text, /** @type {number} */ below) => piece("text", { x: left, y: top + below, class: side }, text);
    return piece("g", { class: decides ? "band decides" : "band" },
      piece("path", { d: `M${begin.join(" ")}${way}`, "stroke-width": 2 * radius + 24 }),
      line(say("group", group), 0),
      line(`${say("of", near, all)} ${decides ? "✓" : "✗"}`, 18));
  });
}
