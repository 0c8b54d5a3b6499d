// The members as rows: what each is, and its log as cells, the same index in the same column.
import { company, isCut, silence } from "./links.js";
import { CHANGE, removed } from "./moments.js";
import { part, tint } from "./svg.js";
import { enumerate, say } from "./words.js";

/** @typedef {import("./film").Moment} Moment */
/** @typedef {import("./film").Member} Member */
/** @typedef {Member["log"][number]} Entry */

/** So many entries fit beside each other. */
const COLUMNS = 12;
/** So few fit beside a member's state even where there is little room. */
const SHORT = 5;
/** So many members without a log stand in two columns. */
const CROWD = 7;

/**
 * "leads term 2", in the reader's language.
 * @param {Member} member
 * @param {Moment} moment
 * @param {"term" | "epoch"} era
 */
export function state(member, moment, era) {
  const when = say(era, member.era);
  switch (member.role) {
    case "leader": return say("leads", when);
    // It asks for the term that it would begin.
    case "precandidate": return say("asks", say(era, member.era + 1));
    case "candidate": return era === "term" ? say("stands", when) : member.round ? say("looks_round", member.round) : say("looks");
    case "down": return say("down");
    case "paused": return say("paused", when);
    default: return member.follows === null ? say("alone", when) : say(isLeft(member.follows, member, moment, era) ? "follows_still" : "follows", member.follows, when);
  }
}

/**
 * Whether a follower does not know yet that its leader does not lead any more, or cannot reach it.
 * @param {number} leader
 * @param {Member} member
 * @param {Moment} moment
 * @param {"term" | "epoch"} era
 */
function isLeft(leader, member, moment, era) {
  const role = moment.members.find(({ id }) => id === leader)?.role;
  // Who is elected in ZooKeeper has followers before it leads.
  return isCut(moment, leader, member.id) || !(role === "leader" || (role === "candidate" && era === "epoch"));
}

/**
 * What else is to be known of a member: that it is no member any more, has no vote, or cannot talk to all others.
 * @param {Member} member
 * @param {Moment} moment
 */
export function plight(member, moment) {
  if (removed(moment).has(member.id)) return say("removed");
  if (member.role === "down") return "";
  const silent = silence(moment, member.id);
  const near = company(moment, member);
  const links = silent ? say(silent) : near === null ? "" : near.length > 0 ? say("reaches_only", enumerate(near)) : say("cut_off");
  return [links, !member.voter && say("voteless")].filter(Boolean).join(say("comma"));
}

/**
 * In Raft a column is an index. ZooKeeper counts anew in each epoch, so there a column is a zxid.
 * @param {Entry} entry
 * @param {"term" | "epoch"} era
 */
function column(entry, era) {
  return era === "epoch" ? entry.era * 2 ** 32 + entry.index : entry.index;
}

/**
 * @param {HTMLElement} list
 * @param {Moment} moment
 * @param {"term" | "epoch"} era
 * @param {ReturnType<typeof import("./groups.js").hierarchy>} places
 * @param {string} sentence of the story
 */
export function showLogs(list, moment, era, places, sentence) {
  const all = new Set(moment.members.flatMap((member) => member.log.map((entry) => column(entry, era))));
  const columns = [...all].sort((a, b) => a - b).slice(-COLUMNS);
  const short = columns.length > SHORT ? "" : " short";
  const table = progress(moment, sentence);
  const areWeighed = [...places?.values() ?? []].some(({ weight }) => weight !== 1);
  const inPairs = columns.length === 0 && moment.members.length >= CROWD;
  list.classList.toggle("pairs", inPairs);
  list.style.gridTemplateRows = inPairs ? `repeat(${Math.ceil(moment.members.length / 2)}, auto)` : "";
  const rows = moment.members.map((member) => {
    const row = part("li", { class: `${member.role} ${tint(member.era)}${short}` });
    const more = plight(member, moment);
    const known = table.get(member.id) ?? (areWeighed ? say("weight", places?.get(member.id)?.weight ?? 0) : undefined);
    const told = part("span", {}, state(member, moment, era), ...(more ? [" ", part("small", {}, more)] : []), ...(known ? [" ", part("small", { class: "known" }, known)] : []));
    row.append(part("p", { class: "who" }, part("b", {}, String(member.id)), " ", told));
    if (columns.length > 0) row.append(cells(member, columns, era));
    return row;
  });
  list.replaceChildren(...(columns.length > 0 ? [heads(columns, era, short)] : []), ...rows);
}

/**
 * What a leader that shows its table knows of each follower. A story shows it only where it speaks of it.
 * @param {Moment} moment
 * @param {string} sentence
 */
function progress(moment, sentence) {
  if (sentence !== "" && !sentence.includes("matchIndex")) return new Map();
  return new Map(moment.progress?.map(({ follower, next, matched }) => [follower, `nextIndex ${next}, matchIndex ${matched}`]));
}

/**
 * What stands above the logs: in Raft the numbers of the entries. Those of ZooKeeper begin anew with each epoch.
 * @param {number[]} columns
 * @param {"term" | "epoch"} era
 * @param {string} short
 */
function heads(columns, era, short) {
  // Long numbers need the room of several.
  const every = Math.max(...columns) < 1000 ? 1 : 3;
  const numbers = columns.map((column, place) => part("span", {}, era === "epoch" || place % every > 0 ? "" : String(column)));
  const name = say(era === "epoch" ? "transactions" : "entries");
  return part("li", { class: `heads${short}`, "aria-hidden": "true" }, part("p", {}, name), part("div", { class: "log" }, ...numbers));
}

/**
 * What fits into a cell: "+4 −1" for a change of the members, "?" for a read that goes through the log, and of the simulator's
 * operations the last digits.
 * @param {string} text
 */
function brief(text) {
  if (text === "no-op") return "–";
  if (/^read \d+$/.test(text)) return "?";
  if (/^#\d{3,}$/.test(text)) return text.slice(-3);
  return CHANGE.test(text) ? text.replace(CHANGE, "").replace(/(?:add|learn) /g, "+").replace(/remove /g, "−").replace(/, /g, " ") : text;
}

/**
 * @param {Member} member
 * @param {number[]} columns
 * @param {"term" | "epoch"} era
 */
function cells(member, columns, era) {
  const count = member.log.length;
  const log = part("div", { class: "log", role: "img", "aria-label": say("log", count, member.log.filter((entry) => entry.committed).length) });
  for (const entry of member.log) {
    const place = columns.indexOf(column(entry, era));
    if (place < 0) continue;
    const cell = part("span", { class: `cell ${tint(entry.era)}${entry.committed ? " committed" : ""}${entry.synced ? "" : " unsynced"}` });
    cell.style.gridColumn = String(place + 1);
    cell.title = [`${entry.index}: ${entry.text || "…"}`, say(era, entry.era), say(entry.committed ? "committed" : "uncommitted"), entry.synced ? "" : say("unsynced")].filter(Boolean).join(", ");
    cell.append(part("i", {}, String(entry.era)));
    if (entry.text) cell.append(part("span", {}, brief(entry.text)));
    log.append(cell);
  }
  return log;
}
