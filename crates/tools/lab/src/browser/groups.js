// ZooKeeper's groups and weights. A quorum has more than half of the weight in more than half of the groups (QuorumHierarchical).
import { canTalk, isRunning } from "./links.js";
import { leaders } from "./moments.js";

/** @typedef {import("./film").Take} Take */
/** @typedef {import("./film").Moment} Moment */

/** `all`: its weight; `near`: the weight of those who run and can talk to the leader, if there is one. */
/** @typedef {{ group: number, ids: number[], all: number, near: number, decides: boolean }} Group */

/**
 * The group and the weight of each member, as the script's `cluster` gives them; null where every vote counts the same.
 * @param {Take} take
 * @returns {Map<number, { group: number, weight: number }> | null}
 */
export function hierarchy(take) {
  const cluster = take.steps[0]?.commands.find((command) => /^\(?\s*cluster\b/.test(command)) ?? "";
  const given = [...cluster.matchAll(/\b(group|weight)\.(\d+)="?([\d:]+)/g)];
  if (given.length === 0) return null;
  const weights = new Map(given.filter(([, what]) => what === "weight").map(([, , id, weight]) => [Number(id), Number(weight)]));
  const groups = given.filter(([, what]) => what === "group");
  return new Map(groups.flatMap(([, , group, ids]) => ids.split(":").map(Number).map((id) => [id, { group: Number(group), weight: weights.get(id) ?? 1 }])));
}

/**
 * How the groups stand: those that weigh anything, as others are no groups.
 * @param {Take} take
 * @param {Moment} moment
 * @returns {Group[]}
 */
export function groupsAt(take, moment) {
  const places = hierarchy(take);
  const [leader] = leaders(moment);
  /** @type {Map<number, Group>} */
  const groups = new Map();
  for (const member of moment.members) {
    const place = places?.get(member.id);
    if (!place) continue;
    const known = groups.get(place.group) ?? { group: place.group, ids: [], all: 0, near: 0, decides: false };
    const isNear = leader ? canTalk(moment, member, leader) : isRunning(member);
    known.ids.push(member.id);
    known.all += place.weight;
    known.near += isNear ? place.weight : 0;
    known.decides = known.near * 2 > known.all;
    groups.set(place.group, known);
  }
  return [...groups.values()].filter(({ all }) => all > 0).sort((a, b) => a.group - b.group);
}
