// Questions to a film: where a place is, what happens together, who leads.

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./film").Take} Take */
/** @typedef {import("./film").Step} Step */
/** @typedef {import("./film").Moment} Moment */
/** @typedef {import("./film").Member} Member */
/** Moment -1 is before the first of its step. */
/** @typedef {{ take: number, step: number, moment: number }} Place */

/** Moments that are shown as one, with the messages that move meanwhile. `pulse`: only signs of life. */
/** @typedef {{ first: number, last: number, moved: NonNullable<Moment["moved"]>[], pulse: boolean }} Beat */

/** What a leader and its followers send all the time. */
const SIGNS_OF_LIFE = new Set(["Heartbeat", "HeartbeatAck", "PING"]);

/**
 * @param {Film} film
 * @param {Place} place
 */
export function stepAt(film, place) {
  return film.takes[place.take].steps[place.step];
}

/**
 * How things stand at this place.
 * @param {Film} film
 * @param {Place} place
 * @returns {Moment}
 */
export function momentAt(film, place) {
  const step = stepAt(film, place);
  if (place.moment >= 0) return step.moments[place.moment];
  return film.takes[place.take].steps[place.step - 1]?.moments.at(-1) ?? step.moments[0];
}

/**
 * The nearest place that there is. A moment that is too late becomes the step's last one.
 * @param {Film} film
 * @param {Place} place
 * @returns {Place}
 */
export function clamp(film, place) {
  const within = (/** @type {number} */ wanted, /** @type {number} */ count) => Math.max(0, Math.min(Math.trunc(wanted) || 0, count - 1));
  const take = within(place.take, film.takes.length);
  const step = within(place.step, film.takes[take].steps.length);
  return { take, step, moment: within(place.moment, film.takes[take].steps[step].moments.length) };
}

/**
 * Where the step after this one begins: the first of the next take after the last of this one. Null at the end of the film.
 * @param {Film} film
 * @param {Place} place
 * @returns {Place | null}
 */
export function following(film, { take, step }) {
  if (step + 1 < film.takes[take].steps.length) return { take, step: step + 1, moment: -1 };
  return take + 1 < film.takes.length ? { take: take + 1, step: 0, moment: -1 } : null;
}

/**
 * Whether this is only a sign of life that changed nothing, or was lost.
 * @param {Moment} moment
 */
function isQuiet({ moved, lines }) {
  return moved !== null && SIGNS_OF_LIFE.has(moved.name) && lines.length <= (moved.arrived ? 0 : 1);
}

/**
 * Messages of one kind at one time travel together, and so do all signs of life that change nothing.
 * @param {Step} step
 * @param {number} [from] the first moment that counts
 * @returns {Beat[]}
 */
export function beats(step, from = 0) {
  /** @type {Beat[]} */
  const all = [];
  /** @type {Moment | null} */
  let previous = null;
  for (const [index, moment] of step.moments.entries()) {
    if (index < from) continue;
    const beat = all.at(-1);
    const quiet = isQuiet(moment);
    const together = beat && previous && moment.moved && previous.at === moment.at && (beat.pulse ? quiet : !quiet && previous.moved?.name === moment.moved.name);
    if (beat && together && moment.moved) {
      beat.last = index;
      const { from: sender, to } = moment.moved;
      if (!beat.moved.some((other) => other.from === sender && other.to === to)) beat.moved.push(moment.moved);
    } else {
      all.push({ first: index, last: index, moved: moment.moved ? [moment.moved] : [], pulse: quiet });
    }
    previous = moment;
  }
  return all;
}

/**
 * Who leads, the newest first: one that was cut off may not know yet that it does no longer.
 * @param {Moment} moment
 */
export function leaders(moment) {
  return moment.members.filter((member) => member.role === "leader").sort((a, b) => b.era - a.era);
}

/** A change of the members, as a log has it. */
export const CHANGE = /^change: /;

/**
 * Who is no member any more, as far as anybody knows that to be committed.
 * @param {Moment} moment
 */
export function removed({ members }) {
  /** @type {Set<number>} */
  const gone = new Set();
  const [first, ...others] = members;
  const log = others.reduce((best, member) => (member.committed > best.committed ? member : best), first).log;
  for (const { text } of log.filter((entry) => entry.committed && CHANGE.test(entry.text))) {
    for (const [, what, id] of text.matchAll(/(add|learn|remove) (\d+)/g)) {
      if (what === "remove") gone.add(Number(id));
      else gone.delete(Number(id));
    }
  }
  return gone;
}

/**
 * The step of another take that tells the same: the last for the last, the nearest with the same commands, or else the one at the same place.
 * @param {Take} here
 * @param {Take} there
 * @param {number} step
 */
export function counterpart(here, there, step) {
  if (step + 1 === here.steps.length) return there.steps.length - 1;
  const wanted = here.steps[step].commands.join("\n");
  const alike = there.steps.flatMap((other, index) => (other.commands.join("\n") === wanted ? [index] : []));
  alike.sort((a, b) => Math.abs(a - step) - Math.abs(b - step));
  return alike[0] ?? Math.min(step, there.steps.length - 1);
}

/**
 * From how much the timer of each member runs down, at each moment. A timer that ends at another time than before was started anew.
 * @param {Take} take
 */
export function spans(take) {
  /** @type {Map<Member, number>} */
  const spans = new Map();
  /** The timer that each member had last. @type {Map<number, { end: number, span: number }>} */
  const timers = new Map();
  for (const { at, members } of take.steps.flatMap((step) => step.moments)) {
    for (const member of members) {
      if (member.timer === null) continue;
      const [end, last] = [at + member.timer, timers.get(member.id)];
      const span = last && Math.abs(last.end - end) < 1 ? last.span : member.timer;
      timers.set(member.id, { end, span });
      spans.set(member, span);
    }
  }
  return spans;
}

/**
 * Fills in what ZooKeeper's members have only said: for whom they vote while they still look for a leader, and in which round. Who is elected
 * does not lead before a quorum has its history.
 * @param {Film} film
 */
export function hearVotes(film) {
  if (film.era !== "epoch") return film;
  for (const take of film.takes) {
    const moments = take.steps.flatMap((step) => step.moments);
    for (const { id } of moments[0]?.members ?? []) awaitQuorum(moments, id);
    /** @type {Map<number, number>} */
    const heard = new Map();
    /** @type {Map<number, number>} */
    const rounds = new Map();
    for (const moment of moments) {
      for (const { member, event } of moment.events) {
        if (event.candidate || event.kind === "round_joined") heard.set(member, Number(event.candidate ?? member));
        if (event.kind === "looking" || event.kind === "round_joined") rounds.set(member, Number(event.round));
      }
      for (const member of moment.members) {
        if (member.role !== "candidate") continue;
        member.vote = heard.get(member.id) ?? member.vote;
        member.round = rounds.get(member.id);
      }
    }
  }
  return film;
}

/**
 * @param {Moment[]} moments
 * @param {number} id
 */
function awaitQuorum(moments, id) {
  /** @type {Member[]} */
  const waiting = [];
  let leads = moments[0]?.members.some((member) => member.id === id && member.role === "leader");
  for (const moment of moments) {
    const member = moment.members.find((other) => other.id === id);
    // A paused leader resumes without a new election.
    if (member?.role === "paused") continue;
    if (member?.role !== "leader") leads = false;
    else if (moment.events.some((recorded) => recorded.member === id && recorded.event.kind === "leading")) leads = true;
    if (member?.role === "leader" && !leads) waiting.push(member);
  }
  for (const member of waiting) member.role = "candidate";
}
