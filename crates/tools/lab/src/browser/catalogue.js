// The first page: all stories, and the form that begins a cluster.
import { fromGolden } from "./script.js";
import { find, part } from "./svg.js";
import { language, say } from "./words.js";

/** @typedef {import("./server.js").Story} Story */

/** A story's group is the first letter of its number. @type {["R" | "Z" | "E", "raft" | "zookeeper" | "lacks"][]} */
const GROUPS = [["R", "raft"], ["Z", "zookeeper"], ["E", "lacks"]];

/** @param {Story[]} stories */
export function showCatalogue(stories) {
  find("groups", HTMLElement).replaceChildren(...GROUPS.map(([letter, name]) => {
    const list = part("ol", {});
    for (const story of stories.filter(({ id }) => id.startsWith(letter))) {
      list.append(part("li", {}, part("a", { href: `#${story.id}` }, part("span", { class: "id" }, story.id), ` ${story.title[language()]}`)));
    }
    return part("section", {}, part("h2", {}, say(name)), list);
  }));
}

/** @param {(script: import("./script.js").Script) => void} begin */
export function offerCluster(begin) {
  const form = find("new", HTMLFormElement);
  const isRaft = () => new FormData(form).get("protocol") === "raft";
  const pasted = find("pasted", HTMLTextAreaElement);
  // The protocol that a script names takes precedence, and the form shows it.
  form.addEventListener("input", () => {
    const { protocol, commands } = fromGolden(pasted.value);
    const choice = [...form.querySelectorAll("input")].find(({ name, value }) => name === "protocol" && value === protocol);
    if (choice) choice.checked = true;
    const isEmpty = commands.length === 0 && pasted.value.trim() !== "";
    pasted.setCustomValidity(protocol !== undefined && !choice ? say("bad_protocol", protocol) : isEmpty ? say("no_commands") : "");
    find("mechanisms", HTMLElement).hidden = !isRaft();
  });
  pasted.addEventListener("invalid", () => pasted.closest("details")?.setAttribute("open", ""));
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    const given = new FormData(form);
    const { commands } = fromGolden(pasted.value);
    const mechanisms = ["prevote", "checkquorum", "lease"].map((name) => `${name}=${given.has(name) ? "on" : "off"}`);
    const cluster = ["cluster", String(given.get("count")), ...(isRaft() ? mechanisms : [])].join(" ");
    begin({ protocol: isRaft() ? "raft" : "zab", commands: commands.length > 0 ? commands : [cluster] });
  });
}
