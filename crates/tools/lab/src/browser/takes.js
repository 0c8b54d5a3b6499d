// The same story without a mechanism and with it: a switch that stays at the corresponding step.
import { told } from "./line.js";
import { counterpart, leaders } from "./moments.js";
import { powerless } from "./reason.js";
import { find, part } from "./svg.js";
import { language, say } from "./words.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./moments.js").Place} Place */

/**
 * @param {Film} film
 * @param {{ place: Place, go: (place: Place) => void }} player
 */
export function offerTakes(film, player) {
  const choices = find("takes", HTMLFieldSetElement);
  choices.hidden = film.takes.length < 2;
  const legend = choices.querySelector("legend") ?? part("legend", {});
  choices.replaceChildren(legend, ...film.takes.map((take, index) => {
    const input = part("input", { type: "radio", name: "take", value: index });
    input.checked = index === player.place.take;
    input.addEventListener("change", () => {
      const { take: here, step } = player.place;
      player.go({ take: index, step: counterpart(film.takes[here], film.takes[index], step), moment: Infinity });
    });
    return part("label", {}, input, ` ${take[language()]}`, part("small", {}, ending(film, take)));
  }));
}

/**
 * Who leads when a take is over: the harm beside the cure.
 * @param {Film} film
 * @param {import("./film").Take} take
 */
function ending(film, take) {
  const moment = take.steps.at(-1)?.moments.at(-1);
  if (!moment) return "";
  const [leader] = leaders(moment);
  const isStuck = leader && powerless(moment, leader) !== "";
  return say("ending", isStuck ? say("rules_vainly", leader.id, say(film.era, leader.era)) : told(moment, film.era));
}

/**
 * Marks the take that is shown.
 * @param {Place} place
 */
export function markTake(place) {
  for (const [index, input] of find("takes", HTMLFieldSetElement).querySelectorAll("input").entries()) input.checked = index === place.take;
}
