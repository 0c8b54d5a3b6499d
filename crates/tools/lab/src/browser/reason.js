// Who leads and why, from what the members said.
import { groupsAt, hierarchy } from "./groups.js";
import { canTalk, isRunning, silence } from "./links.js";
import { leaders, momentAt, removed } from "./moments.js";
import { enumerate, language, say } from "./words.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./film").Moment} Moment */
/** @typedef {import("./film").Member} Member */
/** @typedef {import("./moments.js").Place} Place */

/** How a member says that it began to lead, and why nobody does. */
const BEGAN = /^(won the election|leads epoch)/;
const WITHOUT = /^(stood for|stepped down|stopped leading|lost the|left |stood back|hands over)/;

/** The same sentences as told by somebody else. What is not here stays as the member said it. @type {[RegExp, string, string][]} */
const TOLD = [
  [/^won the election of term (\d+): (\d+) of (\d+) votes$/, "it won with the first $2 of $3 votes", "收到 $3 票中的 $2 票时，它就当选了"],
  [/^leads epoch \d+: (\d+) of (\d+) have its history.*$/, "it began to lead when $1 of $2 voters had its data", "$2 个有投票权的成员中有 $1 个数据与它一致时，它开始领导"],
  [/^\d+ is elected in round \d+: (\d+) of (\d+) vote as I do.*$/, "it won with the first $1 of $2 votes", "收到 $2 票中的 $1 票时，它当选"],
  [/^stood for election in term (\d+): /, "asks for votes in term $1: ", "在任期 $1 请求投票："],
  [/^stood for pre-vote of term (\d+): /, "asks for support for term $1: ", "为任期 $1 征求支持："],
  [/^stood back for (\d+), which asked first$/, "lets member $1 go first, which asked earlier", "让先询问的成员 $1 参选"],
  [/^stood back for (\d+): .*greater$/, "lets member $1 go first, which has an equal log and the larger id", "让日志相同而 id 更大的成员 $1 参选"],
  [/^stood back for (\d+): .*$/, "lets member $1 go first, which has the newer log", "让日志更新的成员 $1 参选"],
  [/^stepped down in term (\d+): /, "stepped down in term $1: ", "在任期 $1 退位："],
  [/^stopped leading epoch (\d+): /, "stopped leading epoch $1: ", "在纪元 $1 退位："],
  [/^left (\d+): /, "left member $1: ", "不再跟随成员 $1："],
  [/^lost the vote of term (\d+): (\d+) of (\d+) said no$/, "was not elected in term $1: $2 of $3 members said no", "在任期 $1 落选：$3 个成员中有 $2 个拒绝"],
  [/^lost the pre-vote of term (\d+): (\d+) of (\d+) said no$/, "got no support for term $1: $2 of $3 members said no", "在任期 $1 得不到支持：$3 个成员中有 $2 个拒绝"],
  [/no leader for ([\d.]+) (m?s)$/, "it waited $1 $2 for a leader", "它等了 $1 $2，没有等到领导者"],
  [/no heartbeat from (\d+) for ([\d.]+) (m?s)$/, "no heartbeat from member $1 for $2 $3", "$2 $3 没有收到成员 $1 的心跳"],
  [/its link to (\d+) was refused$/, "member $1 accepts no connections", "成员 $1 不接受连接"],
  [/(\d+) hands leadership over$/, "member $1 hands over to it", "成员 $1 把领导权交给它"],
  [/it is the only voter$/, "it is the only voter", "只有它有投票权"],
  [/it is no voter any more$/, "it is no voter any more", "它不再有投票权"],
  [/its (?:own )?log write has been open for ([\d.]+) (m?s)$/, "its disk has been busy for $1 $2", "它的磁盘 $1 $2 没有写完"],
  // A member includes itself when it counts the members that it hears.
  [/heard from (\d+) of (\d+) for ([\d.]+) (m?s)$/, "for $3 $4 it was in contact with too few, $1 of $2 members, itself included", "$3 $4 内，算上它自己，$2 个成员中只有 $1 个保持联系"],
  [/the last election had no result$/, "the last election had no result", "上一次选举没有结果"],
  [/(\d+) has term (\d+)$/, "member $1 is already in term $2", "成员 $1 已在任期 $2"],
  [/(\d+) of (\d+) would vote for it$/, "before that, $1 of $2 members had said that they would vote for it", "事先询问时，$2 个成员中有 $1 个愿意投给它"],
];

/** @param {string} words of a member */
function retold(words) {
  return TOLD.reduce((text, [pattern, english, chinese]) => text.replace(pattern, language() === "zh" ? chinese : english), words);
}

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
 * The last thing that one of these members (or any) said in this moment and that fits. The simulator calls them m1, m2, ….
 * @param {Moment} moment
 * @param {number[] | null} members
 * @param {RegExp} wanted
 */
function said(moment, members, wanted) {
  for (const line of moment.lines.toReversed()) {
    const [, who, words] = /^\s*m?(\d+): (.*)$/.exec(line) ?? [];
    if (who && (members === null || members.includes(Number(who))) && wanted.test(words)) return { who, words };
  }
  return null;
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
  const signs = film.era === "epoch" ? [/ is elected /, BEGAN] : [BEGAN];
  // How many have its data says little where a few can be a quorum.
  for (const wanted of countsHeads(film, place) ? signs : signs.slice(0, 1)) {
    for (const moment of backwards(film, place)) {
      const reason = said(moment, [leader], wanted);
      if (reason) {
        reasons.push(retold(reason.words));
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
    const end = said(moment, null, /^stepped down/);
    if (end && !ended) ended = sentence(say("told_by", end.who, retold(end.words)));
    const reason = said(moment, heard.map(({ id }) => id), /^stood for/);
    if (reason) return text([ended, sentence(say("told_by", reason.who, retold(reason.words))), ...candidates.map((member) => soFar(now, member))]);
  }
  for (const moment of backwards(film, place)) {
    const reason = said(moment, null, WITHOUT);
    if (reason && /^stood for/.test(reason.words)) return say("idle");
    const [, term] = /^lost the vote of term (\d+)/.exec(reason?.words ?? "") ?? [];
    const lost = term ? losers(film, place, term) : [];
    if (lost.length > 1) return say("split", enumerate(lost), term);
    if (reason) return sentence(say("told_by", reason.who, retold(reason.words)));
    const [last] = leaders(moment);
    const gone = now.members.find((member) => member.id === last?.id);
    if (gone) return say("fell", gone.id, say(film.era, last.era), say(gone.role === "paused" ? "is_paused" : "is_down"));
  }
  // A story may begin in the middle.
  if (now.members.some((member) => member.log.length > 0)) return say("earlier_gone");
  return say(now.members.some((member) => member.era > 0) ? "idle" : "unasked");
}

/**
 * That the last leader does not run any more.
 * @param {Film} film
 * @param {Place} place
 * @param {Moment} now
 */
function fallen(film, place, now) {
  for (const moment of backwards(film, place)) {
    const [last] = leaders(moment);
    const gone = now.members.find((member) => member.id === last?.id);
    if (gone) return isRunning(gone) ? "" : say("fell", gone.id, say(film.era, last.era), say(gone.role === "paused" ? "is_paused" : "is_down"));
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
 * @param {string} term
 */
function losers(film, place, term) {
  const lines = [...backwards(film, place)].flatMap((moment) => moment.lines);
  const lost = lines.map((line) => /^\s*m?(\d+): lost the vote of term (\d+):/.exec(line) ?? []).filter(([, , when]) => when === term);
  return [...new Set(lost.map(([, who]) => Number(who)))].sort((a, b) => a - b);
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
