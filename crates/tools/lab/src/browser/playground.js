// Changes a script: each order becomes a command of it, and the server plays the whole script.
import { commandsUpTo } from "./script.js";
import { fetchPlay, Gone } from "./server.js";
import { part } from "./svg.js";
import { say } from "./words.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./moments.js").Place} Place */

export class Playground {
  /** What is shown. @type {{ film: Film, place: Place } | null} */
  #now = null;
  /** What stood here before each change. @type {{ film: Film, place: Place }[]} */
  #past = [];
  /** Orders that are given quickly are carried out one after the other. */
  #queue = Promise.resolve();
  #refusal = part("span", { class: "refusal", role: "alert" });

  /** @param {(film: Film, place: Place, how: "still" | "rest") => void} changed */
  constructor(changed) {
    this.changed = changed;
  }

  /** Another script begins. */
  begin() {
    this.#past = [];
    this.#refusal.remove();
  }

  get canUndo() {
    return this.#past.length > 0;
  }

  /**
   * @param {Film} film
   * @param {Place} place
   */
  see(film, place) {
    this.#now = { film, place };
  }

  /**
   * Adds commands after the step that is shown; what came after it goes.
   * @param {string[]} commands
   * @param {Element} beside where a refusal is told
   */
  act(commands, beside) {
    this.#queue = this.#queue.then(async () => {
      if (!this.#now) return;
      const { film, place } = this.#now;
      this.#refusal.remove();
      try {
        const before = commandsUpTo(film, place);
        const played = await fetchPlay({ protocol: film.protocol, commands: [...before, ...commands] });
        if (played.fault && !played.fault.broken) return this.#refuse(beside, played.fault.text);
        this.#past.push({ film, place });
        const steps = played.takes[0].steps.length;
        // The next order follows this one, even if this one is still being shown.
        this.#now = { film: played, place: { take: 0, step: steps - 1, moment: 0 } };
        this.changed(played, { take: 0, step: steps - commands.length, moment: -1 }, "rest");
      } catch (error) {
        this.#refuse(beside, error instanceof Gone ? say("gone") : String(error instanceof Error ? error.message : error));
      }
    });
    return this.#queue;
  }

  /** Everything is again as it was before the last order. */
  undo() {
    this.#queue = this.#queue.then(() => {
      this.#refusal.remove();
      const before = this.#past.pop();
      if (!before) return;
      this.#now = before;
      this.changed(before.film, before.place, "still");
    });
  }

  /**
   * @param {Element} beside
   * @param {string} why
   */
  #refuse(beside, why) {
    this.#refusal.textContent = why;
    beside.append(this.#refusal);
  }
}
