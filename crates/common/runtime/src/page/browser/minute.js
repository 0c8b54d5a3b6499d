// A timeline of the last minute: the leaders, and the writes of `quorate dev`.
import { shape } from "./dom.js";

export const SPAN_MS = 60_000;
/** Latency from which a write is highlighted, in milliseconds. */
const LONG = 100;

/**
 * @param {Element} svg
 * @param {import("./view").View} view
 * @param {import("./verdict").MemberDisplay[]} members
 * @returns {number} the maximum latency of the writes, in milliseconds
 */
export function drawMinute(svg, view, members) {
  const [now, height] = [view.now, view.writes ? 45 : 28];
  svg.classList.toggle("with-writes", Boolean(view.writes));
  // Match the element's aspect ratio, so that text is not stretched.
  const width = (height * svg.clientWidth) / Math.max(1, svg.clientHeight);
  svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
  const place = (/** @type {number} */ time) => Math.max(0, ((time - now + SPAN_MS) / SPAN_MS) * width);
  const bar = (/** @type {number} */ from, /** @type {number} */ to, /** @type {number} */ y, /** @type {number} */ barHeight, /** @type {string} */ kind) =>
    shape("rect", { x: place(from), y, width: Math.max(1.5, place(to) - place(from)), height: barHeight, class: kind });
  const shapes = [];
  for (const reign of view.reigns) {
    const end = reign.to ?? now;
    if (end < now - SPAN_MS) continue;
    const index = members.findIndex(({ member }) => member.name === reign.leader);
    const stretch = bar(reign.from, end, 0, 28, `reign c${index % 5}`);
    stretch.append(shape("title", {}, `${reign.leader} led ${view.era} ${reign.era}`));
    shapes.push(stretch);
    const [left, room] = [place(reign.from), place(end) - place(reign.from)];
    const label = members[index]?.label ?? reign.leader;
    const name = [`${label}, ${view.era} ${reign.era}`, label].find((text) => text.length * 8 + 12 < room);
    if (name) shapes.push(shape("text", { x: left + 6, y: 18 }, name));
  }
  let longest = 0;
  for (const write of view.writes ?? []) {
    if (write.at + write.took < now - SPAN_MS) continue;
    longest = Math.max(longest, write.took);
    const kind = write.failed !== null ? "failed" : write.took > LONG ? "waited" : "write";
    const mark = bar(write.at, write.at + write.took, 31, 14, kind);
    mark.append(shape("title", {}, write.failed ?? `${write.took} ms`));
    shapes.push(mark);
  }
  for (const since of view.waiting ?? []) {
    longest = Math.max(longest, now - since);
    shapes.push(bar(since, now, 31, 14, now - since > LONG ? "waited" : "write"));
  }
  svg.replaceChildren(...shapes);
  const reigns = view.reigns.map((reign) => `${reign.leader} led ${view.era} ${reign.era}`);
  const writes = longest > 0 ? ` The slowest write took ${Math.round(longest)} ms.` : "";
  svg.setAttribute("aria-label", `${reigns.join(", then ") || "No leader yet"}.${writes}`);
  return longest;
}
