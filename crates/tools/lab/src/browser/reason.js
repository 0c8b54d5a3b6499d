// Who leads and why, from what the members said.
import { describeEvent } from "./events.js";
import { groupsAt, hierarchy } from "./groups.js";
import { canTalk, isRunning, silence } from "./links.js";
import { leaders, momentAt, removed } from "./moments.js";
import { enumerate, language, say } from "./words.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./film").Moment} Moment */
/** @typedef {import("./film").Member} Member */
/** @typedef {import("./moments.js").Place} Place */

/** How a member says that it began to lead, and why nobody does. */
const BEGAN = ["leading"];
const WITHOUT = ["campaigned", "stepped_down", "campaign_lost", "leader_left", "round_joined", "campaign_withdrawn", "transfer_needed", "leader_suspected"];

/**
 * Every moment up to this place, the latest first.
 * @param {Film} film
 * @param {Place} place
 */
function* backwards(film, place) {
  const { steps } = film.takes[place.take];
  for (let step = place.step; step >= 0; step -= 1) {
    const end = step === place.step ? place.moment + 1 : steps[step].moments.length;
    yield* steps[step].moments.slice(0, end).reverse();
  }
}

/**
 * The last thing that one of these members (or any) said in this moment and that fits.
 * @param {Moment} moment
 * @param {number[] | null} members
 * @param {string[]} wanted event kinds
 */
function said(moment, members, wanted) {
  return moment.events.findLast(({ member, event }) => (members === null || members.includes(member)) && wanted.includes(event.kind)) ?? null;
}

/**
 * "1 leads term 1." and why.
 * @param {Film} film
 * @param {Place} place
 * @returns {{ who: string, why: string }}
 */
export function verdict(film, place) {
  const moment = momentAt(film, place);
  const [leader, ...stale] = leaders(moment);
  if (!leader) return { who: say("nobody"), why: without(film, place, moment) };
  const support = countsHeads(film, place) ? powerless(moment, leader) : grouped(film, place);
  const why = [elected(film, place, leader.id), support, ...stale.map((other) => say("stale", other.id, say(film.era, other.era)))];
  return { who: say("rules_who", leader.id, say(film.era, leader.era)), why: text(why) };
}

/** @param {string[]} sentences */
function text(sentences) {
  return sentences.filter(Boolean).join(language() === "zh" ? "" : " ");
}

/**
 * How the leader came to lead. ZooKeeper's is elected first, and leads once a quorum has its history.
 * @param {Film} film
 * @param {Place} place
 * @param {number} leader
 */
function elected(film, place, leader) {
  // Where one group's votes have weights, their number says nothing.
  if (groupsAt(film.takes[place.take], momentAt(film, place)).length === 1) return "";
  const reasons = [];
  const signs = film.era === "epoch" ? [["election_ended"], BEGAN] : [BEGAN];
  // How many have its data says little where a few can be a quorum.
  for (const wanted of countsHeads(film, place) ? signs : signs.slice(0, 1)) {
    for (const moment of backwards(film, place)) {
      const reason = said(moment, [leader], wanted);
      if (reason) {
        reasons.push(describeEvent(reason, film.era));
        break;
      }
    }
  }
  return reasons.length > 0 ? sentence(reasons.join(say("and"))) : "";
}

/**
 * That a leader has lost its majority, and may not know it yet.
 * @param {Moment} moment
 * @param {Member} leader
 */
export function powerless(moment, leader) {
  const gone = removed(moment);
  const voters = moment.members.filter((member) => member.voter && !gone.has(member.id));
  const near = voters.filter((member) => canTalk(moment, member, leader));
  return near.length * 2 <= voters.length ? say("alone_now", near.length, voters.length) : "";
}

/**
 * Which groups are with the leader, and whether they are enough.
 * @param {Film} film
 * @param {Place} place
 */
function grouped(film, place) {
  const groups = groupsAt(film.takes[place.take], momentAt(film, place));
  const near = groups.filter(({ decides }) => decides).map(({ group }) => group);
  if (near.length * 2 <= groups.length) return say("groups_lost", near.length, groups.length);
  return groups.length > 1 ? say("groups_with", enumerate(near), near.length, groups.length) : say("weight_with", groups[0].near, groups[0].all);
}

/**
 * Whether a quorum is a majority: with groups or weights it is not.
 * @param {Film} film
 * @param {Place} place
 */
function countsHeads(film, place) {
  return hierarchy(film.takes[place.take]) === null;
}

/**
 * Why nobody leads.
 * @param {Film} film
 * @param {Place} place
 * @param {Moment} now
 */
function without(film, place, now) {
  const voters = now.members.filter((member) => member.voter);
  const running = voters.filter(isRunning);
  if (countsHeads(film, place) && running.length * 2 <= voters.length) return say("few", running.length, voters.length);
  const groups = groupsAt(film.takes[place.take], now);
  const deciding = groups.filter(({ decides }) => decides).length;
  if (groups.length > 1 && deciding * 2 <= groups.length) return say("groups_few", deciding, groups.length);
  const looking = running.filter((member) => member.role === "candidate");
  if (film.era === "epoch" && looking.length > 0) return text([fallen(film, place, now), votes(looking)]);
  // A member that is cut off asks for votes in vain.
  const asking = running.filter((member) => member.role.endsWith("candidate"));
  const near = asking.filter((member) => silence(now, member.id) === null);
  const heard = near.length > 0 ? near : asking;
  const candidates = heard.filter((member) => member.role === "candidate");
  if (candidates.length > 1) return text([say("rivals", enumerate(candidates.map(({ id }) => id))), ...candidates.map((member) => say("has_votes", member.id, ...tally(now, member)))]);
  let ended = "";
  for (const moment of asking.length > 0 ? backwards(film, place) : []) {
    const end = said(moment, null, ["stepped_down"]);
    if (end && !ended) ended = sentence(say("told_by", end.member, describeEvent(end, film.era)));
    const reason = said(moment, heard.map(({ id }) => id), ["campaigned"]);
    if (reason) return text([ended, sentence(say("told_by", reason.member, describeEvent(reason, film.era))), ...candidates.map((member) => soFar(now, member))]);
  }
  for (const moment of backwards(film, place)) {
    const reason = said(moment, null, WITHOUT);
    if (reason?.event.kind === "campaigned") return say("idle");
    const term = reason?.event.kind === "campaign_lost" && !reason.event.pre_vote ? Number(reason.event.term) : 0;
    const lost = term ? losers(film, place, term) : [];
    if (lost.length > 1) return say("split", enumerate(lost), term);
    if (reason) return sentence(say("told_by", reason.member, describeEvent(reason, film.era)));
    if (leaders(moment).length > 0) return fallen(film, place, now);
  }
  // A story may begin in the middle.
  if (now.members.some((member) => member.log.length > 0)) return say("earlier_gone");
  return say(now.members.some((member) => member.era > 0) ? "idle" : "unasked");
}

/**
 * The present state of the last leader.
 * @param {Film} film
 * @param {Place} place
 * @param {Moment} now
 */
function fallen(film, place, now) {
  for (const moment of backwards(film, place)) {
    const [last] = leaders(moment);
    const gone = now.members.find((member) => member.id === last?.id);
    if (gone) return say("fell", gone.id, say(film.era, last.era), say(isRunning(gone) ? "is_back" : gone.role === "paused" ? "is_paused" : "is_down"));
  }
  return "";
}

/**
 * How many have voted for a candidate in its term, and how many could.
 * @param {Moment} now
 * @param {Member} candidate
 * @returns {[number, number]}
 */
function tally({ members }, { id, era }) {
  const voters = members.filter((member) => member.voter);
  return [voters.filter((member) => member.vote === id && member.era === era).length, voters.length];
}

/**
 * Votes count when they arrive.
 * @param {Moment} now
 * @param {Member} candidate
 */
function soFar(now, candidate) {
  const [votes, voters] = tally(now, candidate);
  return say(votes * 2 > voters ? "votes_unheard" : "votes_so_far", votes, voters);
}

/**
 * Who stood in a term and lost.
 * @param {Film} film
 * @param {Place} place
 * @param {number} term
 */
function losers(film, place, term) {
  const events = [...backwards(film, place)].flatMap((moment) => moment.events);
  const lost = events.filter(({ event }) => event.kind === "campaign_lost" && !event.pre_vote && event.term === term);
  return [...new Set(lost.map(({ member }) => member))].sort((a, b) => a - b);
}

/**
 * For whom the members of a ZooKeeper ensemble vote: "1, 2 vote for 2; 3 votes for 3."
 * @param {Member[]} members
 */
function votes(members) {
  if (members.length > 1 && members.every((member) => member.vote === member.id)) return say("selves");
  /** @type {Map<number, number[]>} */
  const boxes = new Map();
  for (const { id, vote } of members) if (vote !== null) boxes.set(vote, [...(boxes.get(vote) ?? []), id]);
  const told = [...boxes].map(([vote, ids]) => say(ids.length > 1 ? "vote_for" : "votes_for", enumerate(ids), vote));
  return told.length > 0 ? sentence(told.join(say("semicolon"))) : say("unasked");
}

/** @param {string} words */
function sentence(words) {
  const end = language() === "zh" ? "。" : ".";
  return `${words.charAt(0).toUpperCase()}${words.slice(1)}${end}`;
}
