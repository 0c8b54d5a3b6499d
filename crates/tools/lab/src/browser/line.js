// The line of all steps: each can be jumped to, and shows who led while it lasted.
import { leaders } from "./moments.js";
import { part, tint } from "./svg.js";
import { say } from "./words.js";

/** @typedef {import("./film").Take} Take */
/** @typedef {import("./film").Step} Step */

/**
 * @param {Element} list
 * @param {Take} take
 * @param {"term" | "epoch"} era
 * @param {(step: number) => void} jump
 */
export function drawLine(list, take, era, jump) {
  let before = "";
  list.replaceChildren(...take.steps.map((step, index) => {
    const band = part("span", { class: "band", "aria-hidden": "true" });
    for (const reign of reigns(step)) {
      const stretch = part("span", { class: reign.leader === null ? "nobody" : tint(reign.era) });
      stretch.style.flexGrow = String(reign.moments);
      // The leader's number stands where its time begins.
      const name = reign.leader === null ? "" : `${reign.leader}`;
      if (name && `${name} ${reign.era}` !== before) stretch.append(name);
      before = name && `${name} ${reign.era}`;
      band.append(stretch);
    }
    const last = step.moments.at(-1);
    const name = `${say("step", index + 1)}: ${last ? told(last, era) : ""}`;
    const button = part("button", { type: "button", "aria-label": name, title: name }, band, part("span", { class: "number" }, String(index + 1)));
    button.addEventListener("click", () => jump(index));
    return part("li", {}, button);
  }));
}

/**
 * "1 leads term 1."
 * @param {import("./film").Moment} moment
 * @param {"term" | "epoch"} era
 */
export function told(moment, era) {
  const [leader] = leaders(moment);
  return leader ? say("rules_who", leader.id, say(era, leader.era)) : say("nobody");
}

/**
 * @param {Element} list
 * @param {number} step
 */
export function markLine(list, step) {
  for (const [index, item] of [...list.children].entries()) {
    const button = item.firstElementChild;
    item.classList.toggle("past", index < step);
    if (index !== step) button?.removeAttribute("aria-current");
    else if (button && button.getAttribute("aria-current") !== "step") {
      button.setAttribute("aria-current", "step");
      // Only the line moves, not the page.
      if (item instanceof HTMLElement && list instanceof HTMLElement) list.scrollLeft = item.offsetLeft - list.clientWidth / 2;
    }
  }
}

/**
 * Who led one after the other within a step.
 * @param {Step} step
 */
function reigns(step) {
  /** @type {{ leader: number | null, era: number, moments: number }[]} */
  const all = [];
  for (const moment of step.moments) {
    const leader = leaders(moment)[0];
    const last = all.at(-1);
    if (last && last.leader === (leader?.id ?? null) && last.era === (leader?.era ?? 0)) last.moments += 1;
    else all.push({ leader: leader?.id ?? null, era: leader?.era ?? 0, moments: 1 });
  }
  return all;
}
