// The key: each sign that a take shows, beside its meaning.
import { groupsAt } from "./groups.js";
import { losses } from "./links.js";
import { removed } from "./moments.js";
import { find, part, piece } from "./svg.js";
import { say } from "./words.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./film").Member} Member */

const circle = (/** @type {Record<string, string | number>} */ more) => piece("circle", { cx: 14, cy: 9, r: 6.5, class: "own", ...more });
const cross = (/** @type {string} */ name, /** @type {number} */ x) => piece("path", { d: `M${x - 4} 5l8 8m0 -8l-8 8`, class: name });
const line = (/** @type {string} */ name, /** @type {number} */ x1, /** @type {number} */ x2) => piece("path", { d: `M${x1} 9H${x2}`, class: name });
/** A square of a log. */
const square = (/** @type {string} */ text, /** @type {string} */ name = "") => [
  piece("rect", { x: 7, y: 1.5, width: 14, height: 15, rx: 2, class: `own ${name}` }),
  piece("text", { x: 14, y: 13, class: name }, text),
];

/**
 * @param {Film} film
 * @param {number} index of the take
 * @param {boolean} editable
 */
export function showKey(film, index, editable) {
  const take = film.takes[index];
  const moments = take.steps.flatMap((step) => step.moments);
  const isRaft = film.era === "term";
  const some = (/** @type {(member: Member) => boolean} */ sign) => moments.some(({ members }) => members.some(sign));
  const entry = (/** @type {(entry: Member["log"][number]) => boolean} */ sign) => some((member) => member.log.some(sign));
  const cuts = (/** @type {boolean} */ bothWays) => moments.some(({ cut }) => cut.some(([from, to]) => bothWays === cut.some(([a, b]) => a === to && b === from)));
  const isLost = take.steps.some((_, step) => losses(film, { take: index, step, moment: take.steps[step].moments.length - 1 }).length > 0);
  /** Only signs that are seen need words. @type {[boolean, string, SVGElement[]][]} */
  const signs = [
    [true, say("key_leader"), [line("own", 9, 22), circle({ cx: 7, r: 5.5, class: "own full" }), circle({ cx: 22, r: 4.5, class: "own ground" })]],
    [true, say(isRaft ? "key_terms" : "key_epochs"), [1, 2, 3].map((era) => circle({ cx: 8 * era - 2, r: 3, class: `own full e${era}` }))],
    [some((member) => member.role === "candidate"), say(isRaft ? "key_stands" : "key_looks"), [circle({ "stroke-dasharray": "3.6 4.6" })]],
    [some((member) => member.role === "precandidate"), say("key_asks"), [circle({ "stroke-dasharray": "0.1 4" })]],
    [true, say(isRaft ? "key_timer" : "key_wait"), [circle({ r: 4, class: "thin" }), piece("path", { d: "M14 1.5a7.5 7.5 0 1 1 -7.5 7.5", class: "own" })]],
    [some((member) => member.vote !== null), say("key_vote"), [piece("rect", { x: 8, y: 2, width: 12, height: 14, rx: 2, class: "own" }), piece("text", { x: 14, y: 13 }, "2")]],
    [moments.some(({ flying }) => flying.length > 0), say("key_message"), [circle({ r: 3.5, class: "ink" })]],
    [isLost, say("key_lost"), [line("bad thin", 2, 17), cross("bad", 17)]],
    [cuts(true), say("key_cut"), [line("faint", 2, 26), piece("path", { d: "M14 3v12", class: "bad" })]],
    [cuts(false), say("key_mute"), [circle({ cx: 4, r: 4 }), line("bad thin", 9, 15), piece("path", { d: "M15 3v12", class: "bad" })]],
    [some((member) => member.role === "down"), say("key_down"), [cross("dark", 14)]],
    [some((member) => member.role === "paused"), say("key_paused"), [piece("path", { d: "M11 4v10M17 4v10", class: "dark" })]],
    [moments.some((moment) => removed(moment).size > 0), say("key_removed"), [circle({ class: "own full pale" })]],
    [groupsAt(take, moments[0]).length > 1, say("key_group"), [piece("path", { d: "M7 9h14", class: "group" })]],
    [entry(() => true), say(isRaft ? "key_entry" : "key_transaction"), square("1")],
    [entry(({ committed }) => committed), say("key_committed"), square("1", "full")],
    [entry(({ synced }) => !synced), say("key_unsynced"), square("1", "dashed")],
    [entry(({ text }) => text === "no-op"), say("key_empty"), square("–")],
    [entry(({ text }) => /^read \d+$/.test(text)), say("key_read"), square("?")],
    [moments.some((moment) => removed(moment).has(4)), say("key_change"), square("−4")],
    [!editable, say("key_line"), [piece("path", { d: "M1 9h12", class: "own wide e1" }), piece("path", { d: "M13 9h12", class: "own wide e2" })]],
  ];
  const shown = signs.filter(([isSeen]) => isSeen).map(([, text, drawn]) => part("li", {}, piece("svg", { viewBox: "0 0 28 18", "aria-hidden": "true" }, ...drawn), text));
  find("key", HTMLElement).replaceChildren(...shown, ...(editable ? [part("li", { class: "whole" }, say("key_click"))] : []));
}
