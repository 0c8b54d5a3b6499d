// Displays the verdict. The server makes every judgement, with the same code as `quorate status`.
import { append, find, setItems, setText } from "./dom.js";
import { period, printable, shorten } from "./format.js";

/** @typedef {import("./view").View} View */
/** @typedef {ReturnType<typeof describeMembers>[number]} MemberDisplay */

/** Number of members from which the ring has less room for each. */
export const MANY_MEMBERS = 7;

/**
 * @param {View} view
 * @param {MemberDisplay[]} members
 */
export function showVerdict(view, members) {
  const { severity = "unknown", headline = "Waiting for the members' reports.", problems = [], unknown = [] } = view.verdict ?? {};
  showBanner(view.title, severity, headline, leadership(view, members));
  const findings = [...problems, ...unknown.map((text) => ({ severity: "unknown", text, manual: "" }))];
  find("findings", HTMLElement).hidden = findings.length === 0;
  setItems(find("problems", HTMLElement), findings, (item, { severity, text, manual }) => {
    append(item, "span", `badge ${severity}`, severity);
    append(item, "span", "text", text);
    appendReference(append(item, "code"), manual);
  });
}

/**
 * Links to the server's copy of the manual page, in a new tab. Any other reference stays text.
 * @param {Element} parent
 * @param {string} manual
 */
function appendReference(parent, manual) {
  const section = /^docs\/problems\.md#(\w+)$/.exec(manual)?.[1];
  if (!section) return setText(parent, manual);
  const link = append(parent, "a", "", manual);
  link.href = `problems.html#${section}`;
  link.target = "_blank";
}

/**
 * @param {string} title
 * @param {string} severity
 * @param {string} headline
 * @param {string} detail
 */
export function showBanner(title, severity, headline, detail) {
  const tab = printable(["warning", "critical"].includes(severity) ? `(${severity}) ${title}` : title);
  if (document.title !== tab) document.title = tab;
  find("verdict", HTMLElement).className = severity;
  for (const [id, text] of Object.entries({ title, headline, state: detail })) setText(find(id, HTMLElement), text);
}

/**
 * Joins the current members with their part of the verdict.
 * @param {View} view
 */
export function describeMembers(view) {
  const members = view.members.filter((member) => !member.removed).map((member) => {
    const health = view.verdict?.members.find(({ id }) => id === member.id);
    const role = displayedRole(view, member, health);
    const tone = ["down", "paused", "silent"].includes(role) ? "critical" : health && health.state !== "unknown" ? health.severity : "unknown";
    return { member, health, role, tone, name: printable(health?.name ?? member.name) };
  });
  const labels = shorten(members.map(({ name }) => name), members.length < MANY_MEMBERS ? 17 : 12);
  return members.map((member, index) => ({ ...member, label: labels[index] }));
}

/**
 * A member knows only its own links, so the verdict takes precedence. `quorate dev` observes its own processes.
 * @param {View} view
 * @param {import("./view").Member} member
 * @param {import("./view").MemberVerdict | undefined} health
 */
function displayedRole(view, member, health) {
  if ((view.writes && !member.is_external) || member.era !== null || !health || health.state === "unknown") return member.role;
  if (health.state !== "up") return health.state;
  if (health.is_leader) return "leader";
  if (!health.is_voter) return view.era === "term" ? "learner" : "observer";
  return view.verdict?.members.some((other) => other.is_leader) ? "follower" : "up";
}

/**
 * @param {View} view
 * @param {MemberDisplay[]} members
 */
function leadership(view, members) {
  const down = members.filter(({ role }) => role === "down").map(({ name }) => name);
  // The headline names only the first problem.
  const first = view.verdict?.problems[0];
  const absent = down.length > (first?.kind === "member_down" ? first.members.length : 0) ? ` Down: ${down.join(", ")}.` : "";
  const reign = view.reigns.at(-1);
  if (reign?.to !== null) return `${view.writes ? "No leader" : "This member has no leader"}.${absent}`;
  const name = members.find(({ member }) => member.name === reign.leader)?.name ?? reign.leader;
  const seconds = (view.now - reign.from) / 1000;
  return `${name} leads ${view.era} ${reign.era}${seconds < 60 ? "" : `, for ${period(seconds)}`}.${absent}`;
}
