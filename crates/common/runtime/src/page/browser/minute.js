// The last minute as a line: who led, and how long clients waited for their writes.
import { colour, piece } from "./svg.js";

const [HEIGHT, SPAN] = [84, 60_000];
/** A client that waits so long notices. */
const LONG = 100;

/**
 * @param {Element} svg
 * @param {import("./view").View} view
 * @param {number} now in the members' time
 * @returns {number} how long the client has waited that waited longest, in milliseconds
 */
export function drawMinute(svg, view, now) {
  // Letters keep their shape, however wide the page is.
  const WIDTH = (HEIGHT * svg.clientWidth) / Math.max(1, svg.clientHeight);
  svg.setAttribute("viewBox", `0 0 ${WIDTH} ${HEIGHT}`);
  const place = (/** @type {number} */ time) => Math.max(0, ((time - now + SPAN) / SPAN) * WIDTH);
  const bar = (/** @type {number} */ from, /** @type {number} */ to, /** @type {number} */ y, /** @type {number} */ height, /** @type {string} */ kind) =>
    piece("rect", { x: place(from), y, width: Math.max(1.5, place(to) - place(from)), height, class: kind });
  // Before the first leader there was no cluster to lead.
  const begun = place(view.reigns[0]?.from ?? now);
  const pieces = [piece("rect", { x: begun, y: 0, width: WIDTH - begun, height: 48, class: "ground" })];
  for (const reign of view.reigns) {
    const end = reign.to ?? now;
    if (end < now - SPAN) continue;
    const stretch = bar(reign.from, end, 0, 48, `reign ${colour(view.members, reign.leader)}`);
    stretch.append(piece("title", {}, `${reign.leader} led ${view.era} ${reign.era}`));
    pieces.push(stretch);
    const [left, room] = [place(reign.from), place(end) - place(reign.from)];
    const [long, short] = [`${reign.leader}, ${view.era} ${reign.era}`, reign.leader];
    const name = [long, short].find((text) => text.length * 8 + 12 < room);
    if (name) pieces.push(piece("text", { x: left + 6, y: 29 }, name));
  }
  let longest = 0;
  for (const write of view.writes ?? []) {
    if (write.at + write.took < now - SPAN) continue;
    longest = Math.max(longest, write.took);
    const kind = write.failed !== null ? "failed" : write.took > LONG ? "waited" : "write";
    const mark = bar(write.at, write.at + write.took, 56, 24, kind);
    mark.append(piece("title", {}, write.failed ?? `${write.took} ms`));
    pieces.push(mark);
  }
  for (const since of view.waiting ?? []) {
    longest = Math.max(longest, now - since);
    pieces.push(bar(since, now, 56, 24, now - since > LONG ? "waited" : "write"));
  }
  svg.replaceChildren(...pieces);
  const reigns = view.reigns.map((reign) => `${reign.leader} led ${view.era} ${reign.era}`);
  const writes = longest > 0 ? ` The slowest write took ${Math.round(longest)} ms.` : "";
  svg.setAttribute("aria-label", `${reigns.join(", then ") || "No leader yet"}.${writes}`);
  return longest;
}
