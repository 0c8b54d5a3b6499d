// Draws a place of a film: the ring, the sentence, who leads and why, the logs, and what the members said.
import { groupsAt, hierarchy } from "./groups.js";
import { drawLine, markLine } from "./line.js";
import { losses } from "./links.js";
import { plight, showLogs, state } from "./log.js";
import { momentAt, spans, stepAt } from "./moments.js";
import { verdict } from "./reason.js";
import { Ring } from "./ring.js";
import { find, part } from "./svg.js";
import { language, say } from "./words.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./moments.js").Place} Place */
/** @typedef {import("./moments.js").Beat} Beat */

export class Stage {
  ring = new Ring(find("ring", SVGSVGElement));
  /** @type {ReturnType<typeof spans>} */
  #spans = new Map();
  /** What was drawn last, so that only what is new is made anew. @type {import("./film").Take | null} */
  #take = null;
  /** @type {import("./film").Step | null} */
  #step = null;
  /** The member that orders are for. @type {number | null} */
  chosen = null;
  /** Whether it can be changed here. */
  editable = false;
  /** Whoever else wants to know what is shown. @type {((film: Film, place: Place, settled: boolean) => void) | null} */
  shown = null;
  /** @type {(place: Place) => void} */
  jump = () => {};

  /** The words of the page are others now. */
  forget() {
    this.#take = null;
    this.#step = null;
  }

  /**
   * @param {Film} film
   * @param {Place} place
   * @param {boolean} settled
   */
  show(film, place, settled) {
    const [take, step, moment] = [film.takes[place.take], stepAt(film, place), momentAt(film, place)];
    if (take !== this.#take) {
      this.#take = take;
      this.#spans = spans(take);
      drawLine(find("line", HTMLOListElement), take, film.era, (index) => this.jump({ ...place, step: index, moment: Infinity }));
      this.#step = null;
    }
    if (step !== this.#step) {
      this.#step = step;
      find("sentence", HTMLElement).textContent = language() === "zh" ? step.zh : step.en;
      find("count", HTMLElement).textContent = say("step_of", place.step + 1, take.steps.length);
      markLine(find("line", HTMLOListElement), place.step);
      this.#tell(step, place);
    }
    const [lost, groups] = [losses(film, place), groupsAt(take, moment)];
    const described = describe(moment, film.era, lost);
    this.ring.show(moment, this.#spans, { era: film.era, described, chosen: this.chosen, editable: this.editable, lost, groups });
    showLogs(find("members", HTMLUListElement), moment, film.era, hierarchy(take), step.en);
    find("clock", HTMLElement).textContent = say("clock", Math.round(moment.at));
    const moved = place.moment + 1 < step.moments.length ? step.moments[place.moment]?.moved : null;
    find("moving", HTMLElement).textContent = moved ? `${moved.from} ${moved.arrived ? "→" : "✗"} ${moved.to} ${moved.text}` : "";
    const { who, why } = verdict(film, place);
    const ended = film.fault?.take === place.take && place.step >= Math.min(film.fault.step, take.steps.length - 1);
    const fault = find("fault", HTMLElement);
    fault.textContent = film.fault && ended ? `${say(film.fault.broken ? "broken" : "ended")}: ${film.fault.text}` : "";
    find("who", HTMLElement).textContent = who;
    find("why", HTMLElement).textContent = why;
    // The list takes the room that the other words leave.
    this.#follow(place.moment);
    if (settled) find("live", HTMLElement).textContent = `${find("sentence", HTMLElement).textContent} ${who} ${why}`;
    this.shown?.(film, place, settled);
  }

  /**
   * @param {Film} film
   * @param {Place} place
   * @param {number} passed
   * @param {number} total
   */
  wind(film, place, passed, total) {
    const moment = momentAt(film, place);
    this.ring.wind(moment, this.#spans, passed, total);
    find("clock", HTMLElement).textContent = say("clock", Math.round(moment.at + passed));
  }

  /**
   * @param {Beat} beat
   * @param {number} way
   */
  travel(beat, way) {
    this.ring.travel(beat.moved, way, beat.pulse);
    const [first] = beat.moved;
    if (!first) return;
    const alike = beat.moved.filter((message) => message.from === first.from && message.text === first.text);
    const others = beat.moved.filter((message) => message.to === first.to && message.text === first.text);
    const [from, to] = alike.length > 1 ? [[first], alike] : [others, [first]];
    const sign = first.arrived ? "→" : "✗";
    find("moving", HTMLElement).textContent = `${from.map((message) => message.from).join(", ")} ${sign} ${to.map((message) => message.to).join(", ")} ${first.text}`;
  }

  /** @param {boolean} playing */
  playing(playing) {
    find("play", HTMLElement).textContent = say(playing ? "pause" : "play");
  }

  /**
   * The commands of a step, and what the members said. A line leads to its moment.
   * @param {import("./film").Step} step
   * @param {Place} place
   */
  #tell(step, place) {
    const commands = step.commands.map((command) => part("li", { class: "command" }, command));
    const lines = step.moments.flatMap((moment, index) => moment.lines.map((line, number) => {
      const item = part("li", { "data-moment": index }, line);
      if (/^\s/.test(line)) item.className = "effect";
      if (moment.events.some((recorded) => recorded.line === number)) item.classList.add("reason");
      item.addEventListener("click", () => this.jump({ ...place, moment: index }));
      return item;
    }));
    find("said", HTMLOListElement).replaceChildren(...commands, ...lines);
  }

  /** @param {number} moment */
  #follow(moment) {
    const list = find("said", HTMLOListElement);
    /** @type {HTMLElement | null} */
    let latest = null;
    for (const item of list.querySelectorAll("li")) {
      const own = Number(item.dataset.moment ?? -1);
      item.classList.toggle("ahead", own > moment);
      item.classList.toggle("now", own === moment && item.dataset.moment !== undefined);
      if (own <= moment) latest = item;
    }
    if (!latest) return;
    const wanted = latest.offsetTop + latest.offsetHeight - list.clientHeight;
    // No line is cut at the top.
    const first = [...list.querySelectorAll("li")].find((item) => item.offsetTop >= wanted);
    list.scrollTop = first?.offsetTop ?? wanted;
  }
}

/**
 * The picture in words.
 * @param {import("./film").Moment} moment
 * @param {"term" | "epoch"} era
 * @param {[number, number][]} lost
 */
function describe(moment, era, lost) {
  const members = moment.members.map((member) => `${member.id}: ${[state(member, moment, era), plight(member, moment)].filter(Boolean).join(say("comma"))}`);
  return say("picture", [...members, ...lost.map(([from, to]) => say("lost_between", from, to))].join(say("stop")));
}
