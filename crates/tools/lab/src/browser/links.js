// What gets through between the members, and what does not.
import { momentAt, stepAt } from "./moments.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./film").Moment} Moment */
/** @typedef {import("./film").Member} Member */
/** @typedef {import("./moments.js").Place} Place */

/**
 * Whether everything that `from` sends to `to` is lost.
 * @param {Moment} moment
 * @param {number} from
 * @param {number} to
 */
export function isCut({ cut }, from, to) {
  return cut.some(([sender, receiver]) => sender === from && receiver === to);
}

/** @param {Member} member */
export function isRunning({ role }) {
  return role !== "down" && role !== "paused";
}

/**
 * Whether two members run and hear each other.
 * @param {Moment} moment
 * @param {Member} a
 * @param {Member} b
 */
export function canTalk(moment, a, b) {
  return isRunning(a) && isRunning(b) && !isCut(moment, a.id, b.id) && !isCut(moment, b.id, a.id);
}

/**
 * What the cut links leave to a member: null if it can talk to somebody.
 * @param {Moment} moment
 * @param {number} id
 * @returns {"cut_off" | "mute" | "deaf" | null}
 */
export function silence({ members, cut }, id) {
  const others = members.filter((member) => member.id !== id).length;
  const mute = others > 0 && cut.filter(([from]) => from === id).length === others;
  const deaf = others > 0 && cut.filter(([, to]) => to === id).length === others;
  if (mute && deaf) return "cut_off";
  return mute ? "mute" : deaf ? "deaf" : null;
}

/**
 * Whom a member can still reach, if cut links leave it with too few for a majority; else null.
 * @param {Moment} moment
 * @param {Member} member
 */
export function company(moment, member) {
  const voters = moment.members.filter((other) => other.voter);
  const others = moment.members.filter((other) => other.id !== member.id);
  const isWhole = others.every((other) => !isCut(moment, member.id, other.id) || !isCut(moment, other.id, member.id));
  const near = others.filter((other) => canTalk(moment, member, other));
  const count = voters.filter((voter) => voter.id === member.id || near.includes(voter)).length;
  return isWhole || !isRunning(member) || count * 2 > voters.length ? null : near.map(({ id }) => id);
}

/**
 * Between whom messages were lost in this step until now. Cut links and members that are down have signs of their own,
 * but a lost probe of a dead host is shown.
 * @param {Film} film
 * @param {Place} place
 * @returns {[number, number][]}
 */
export function losses(film, place) {
  const now = momentAt(film, place);
  const isDown = (/** @type {number} */ id) => now.members.some((member) => member.id === id && member.role === "down");
  /** @type {Map<string, [number, number]>} */
  const lost = new Map();
  for (const { moved, lost: more = [] } of stepAt(film, place).moments.slice(0, place.moment + 1)) {
    for (const [from, to] of moved && !moved.arrived ? [[moved.from, moved.to]] : more) {
      if (!isCut(now, from, to) && (!isDown(to) || moved?.name === "Probe")) lost.set(`${from}-${to}`, [from, to]);
    }
  }
  return [...lost.values()];
}
