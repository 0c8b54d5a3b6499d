// Moves through a film: step by step, message by message, or by itself.
import { beats, clamp, following, momentAt, stepAt } from "./moments.js";
import { language } from "./words.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./moments.js").Place} Place */
/** @typedef {import("./moments.js").Beat} Beat */

/**
 * What draws for the player.
 * @typedef {object} Screen
 * @property {(film: Film, place: Place, settled: boolean) => void} show `settled`: it stays like this
 * @property {(film: Film, place: Place, passed: number, total: number) => void} wind timers, so many milliseconds after this place
 * @property {(beat: Beat, part: number) => void} travel messages on their way
 * @property {(playing: boolean) => void} playing
 */

/** A step takes at most about so long, and a message. */
const [STEP, MESSAGE, PULSE] = [7_000, 850, 420];

const calm = matchMedia("(prefers-reduced-motion: reduce)");

export class Player {
  /** @type {Film | null} */
  #film = null;
  /** @type {Place} */
  #place = { take: 0, step: 0, moment: 0 };
  /** Whoever moves last has the turn; others stop. */
  #turn = 0;
  #playing = false;

  /** @param {Screen} screen */
  constructor(screen) {
    this.screen = screen;
  }

  get place() {
    return this.#place;
  }

  /**
   * Shows a film from here on, and lets the steps up to its last one happen if `lively`.
   * @param {Film} film
   * @param {Place} place
   * @param {"still" | "step" | "rest"} how much happens by itself
   */
  async open(film, place, how) {
    this.#film = film;
    this.#take();
    const { take, step } = clamp(film, place);
    if (how === "still") return this.go(place);
    const last = how === "rest" ? film.takes[take].steps.length - 1 : step;
    for (let next = step; next <= last; next += 1) {
      if (!(await this.#run({ take, step: next, moment: -1 }))) return;
    }
  }

  /** @param {Place} place */
  go(place) {
    if (!this.#film) return;
    this.#take();
    this.#place = clamp(this.#film, place);
    this.screen.show(this.#film, this.#place, true);
  }

  /** Nothing is shown any more. */
  leave() {
    this.#take();
    this.#film = null;
  }

  next() {
    if (!this.#film) return;
    const next = following(this.#film, this.#place);
    if (next) {
      this.#take();
      this.#run(next);
    } else {
      this.go({ ...this.#place, moment: Infinity });
    }
  }

  back() {
    const { take, step } = this.#place;
    if (step === 0 && take > 0) this.go({ take: take - 1, step: Infinity, moment: Infinity });
    else this.go({ take, step: step - 1, moment: step > 0 ? Infinity : 0 });
  }

  /** The next message, or whatever else happens next. */
  later() {
    if (!this.#film) return;
    const isOver = this.#place.moment + 1 >= stepAt(this.#film, this.#place).moments.length;
    const next = isOver ? following(this.#film, this.#place) : this.#place;
    this.#take();
    if (next) this.#run(next, 1);
  }

  earlier() {
    if (!this.#film) return;
    const { take, step, moment } = this.#place;
    const before = beats(stepAt(this.#film, this.#place)).findLast((beat) => beat.last < moment);
    if (before) this.go({ take, step, moment: before.last });
    else if (step > 0 || take > 0) this.back();
  }

  /** Plays to the end, with time to read; or stops. */
  async toggle() {
    const film = this.#film;
    if (!film) return;
    if (this.#playing) return this.#finish();
    const turn = this.#take();
    this.#playing = true;
    this.screen.playing(true);
    const over = () => this.#place.moment + 1 >= stepAt(film, this.#place).moments.length;
    const begin = { take: 0, step: 0, moment: -1 };
    while (turn === this.#turn) {
      const began = performance.now();
      if (!(await this.#run(over() ? following(film, this.#place) ?? begin : this.#place))) return;
      if (!following(film, this.#place)) return this.#finish();
      const { en, zh } = stepAt(film, this.#place);
      const reading = language() === "zh" ? zh.length * 130 : en.length * 38;
      await later(Math.max(1_000, 1_000 + reading - (performance.now() - began)));
    }
  }

  #finish() {
    this.#take();
    if (this.#film) this.screen.show(this.#film, this.#place, true);
  }

  /** Stops whatever moves. */
  #take() {
    if (this.#playing) this.screen.playing(false);
    this.#playing = false;
    this.#turn += 1;
    return this.#turn;
  }

  /**
   * Lets happen what follows this place within its step.
   * @param {Place} place
   * @param {number} [count] of beats
   * @returns {Promise<boolean>} whether it came to the end
   */
  async #run(place, count = Infinity) {
    const [film, turn] = [this.#film, this.#turn];
    if (!film) return false;
    const all = beats(stepAt(film, place), place.moment + 1).slice(0, count);
    const end = { ...place, moment: all.at(-1)?.last ?? place.moment };
    if (!calm.matches) {
      const pace = Math.min(1, STEP / (all.length * MESSAGE));
      for (const beat of all) {
        this.#place = { ...place, moment: beat.first - 1 };
        this.screen.show(film, this.#place, false);
        if (!(await this.#beat(film, this.#place, beat, pace))) return false;
        this.#place = { ...place, moment: beat.last };
      }
    }
    if (turn !== this.#turn) return false;
    this.#place = end;
    this.screen.show(film, end, true);
    return true;
  }

  /**
   * Time passes, then messages travel.
   * @param {Film} film
   * @param {Place} place
   * @param {Beat} beat
   * @param {number} pace
   */
  async #beat(film, place, beat, pace) {
    const passed = momentAt(film, { ...place, moment: beat.first }).at - momentAt(film, place).at;
    if (passed > 0) {
      const long = pace * (beat.pulse ? PULSE : Math.min(1_400, 300 + passed));
      if (!(await this.#frames(long, (part) => this.screen.wind(film, place, part * passed, passed)))) return false;
    }
    const long = beat.moved.length === 0 ? 250 : beat.pulse ? PULSE : MESSAGE;
    return this.#frames(pace * long, (part) => this.screen.travel(beat, part));
  }

  /**
   * @param {number} long
   * @param {(part: number) => void} draw
   * @returns {Promise<boolean>} whether nobody else took the turn
   */
  #frames(long, draw) {
    const [turn, began] = [this.#turn, performance.now()];
    return new Promise((resolve) => {
      const frame = (/** @type {number} */ now) => {
        if (turn !== this.#turn) return resolve(false);
        const part = Math.max(0, Math.min(1, (now - began) / long));
        // Things start and stop gently.
        draw(part * part * (3 - 2 * part));
        if (part < 1) requestAnimationFrame(frame);
        else resolve(true);
      };
      requestAnimationFrame(frame);
    });
  }
}

/** @param {number} long */
function later(long) {
  return new Promise((resolve) => setTimeout(resolve, long));
}
