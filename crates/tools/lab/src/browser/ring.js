// The members in a ring: who leads, who follows whom, whom they voted for, what is under way, what was lost, and timers that run down.
import { drawBands } from "./bands.js";
import { leaders, removed } from "./moments.js";
import { markPointed, placeMarks, pointedAt, spotOnSegment } from "./pointing.js";
import { piece, tint } from "./svg.js";
import { say } from "./words.js";

/** @typedef {import("./film").Moment} Moment */
/** @typedef {import("./film").Member} Member */
/** @typedef {[number, number]} Point */

const [WIDTH, HEIGHT] = [480, 440];
/** The radius of a message that waits, or that says nothing new. */
const SMALL = 4.5;

/** The places of the members, by their number, and how large they are drawn. */
export class Ring {
  /** @type {Map<number, Point>} */
  #places = new Map();
  #radius = 42;
  /** @type {Map<number, SVGElement>} */
  #timers = new Map();
  /** The oldest message of each kind that is under way, and how far it has come. @type {Map<string, { dot: SVGElement, part: number }>} */
  #waiting = new Map();
  #traffic = piece("g", { class: "traffic" });
  /** The links and the waiting messages. @type {import("./pointing.js").Target[]} */
  #targets = [];

  /** @param {SVGSVGElement} svg */
  constructor(svg) {
    this.svg = svg;
    markPointed(svg, () => this.#targets);
  }

  /**
   * The member, link or message that a click is for.
   * @param {MouseEvent} event
   */
  clicked(event) {
    const member = event.target instanceof Element ? event.target.closest("[data-member]") : null;
    return member ?? pointedAt(this.svg, event, this.#targets)?.element;
  }

  /**
   * @param {Moment} moment
   * @param {Map<Member, number>} spans from how much timers run down
   * @param {{ era: "term" | "epoch", described: string, chosen: number | null, editable: boolean, lost: [number, number][], groups: import("./groups.js").Group[] }} how
   */
  show(moment, spans, how) {
    const bands = this.#arrange(moment.members, how.groups.length > 1 ? how.groups : []);
    this.#timers.clear();
    this.#targets = [];
    this.#traffic = piece("g", { class: "traffic" });
    const gone = removed(moment);
    const nodes = moment.members.map((member) => {
      const node = this.#member(member, spans, how.era);
      node.classList.toggle("chosen", member.id === how.chosen);
      node.classList.toggle("removed", gone.has(member.id));
      return node;
    });
    const flying = this.#flying(moment);
    this.svg.replaceChildren(...bands, ...this.#links(moment, how.editable), ...nodes, ...this.#losses(how.lost), ...flying, this.#traffic);
    this.svg.setAttribute("aria-label", how.described);
    this.svg.classList.toggle("editable", how.editable);
    this.svg.classList.toggle("crowded", moment.members.length > 5);
  }

  /**
   * @param {Member[]} members
   * @param {import("./groups.js").Group[]} groups whose members stand beside each other
   * @returns {SVGElement[]} what stands behind the groups
   */
  #arrange(members, groups) {
    const count = members.length;
    this.#radius = count > 7 ? 33 : count > 5 ? 37 : 42;
    const away = count === 1 ? 0 : HEIGHT / 2 - this.#radius - 16;
    const group = (/** @type {Member} */ { id }) => groups.findIndex(({ ids }) => ids.includes(id));
    const angles = new Map(members.toSorted((a, b) => group(a) - group(b)).map(({ id }, index) => {
      return [id, (2 * Math.PI * index) / count - (count === 2 ? Math.PI : Math.PI / 2)];
    }));
    this.#places = new Map([...angles].map(([id, angle]) => [id, [WIDTH / 2 + away * Math.cos(angle), HEIGHT / 2 + away * Math.sin(angle)]]));
    // Three members need less height than nine, and the names of groups need room at all sides.
    const heights = [...this.#places.values()].map(([, y]) => y);
    const [aside, more] = groups.length > 0 ? [50, 34] : [0, 0];
    const [top, bottom] = [Math.min(...heights) - this.#radius - 16, Math.max(...heights) + this.#radius + 12 + more];
    this.svg.setAttribute("viewBox", `${-aside} ${top} ${WIDTH + 2 * aside} ${bottom - top}`);
    return drawBands(groups, angles, { x: WIDTH / 2, y: HEIGHT / 2, away, radius: this.#radius });
  }

  /**
   * The point at `part` of the way between the edges of two members.
   * @param {number} from
   * @param {number} to
   * @param {number} part
   * @returns {Point}
   */
  #between(from, to, part) {
    const [[x1, y1], [x2, y2]] = [this.#places.get(from) ?? [0, 0], this.#places.get(to) ?? [0, 0]];
    const length = Math.hypot(x2 - x1, y2 - y1) || 1;
    const way = (this.#radius + 9 + part * (length - 2 * this.#radius - 18)) / length;
    // Each direction keeps to its side.
    const [aside_x, aside_y] = [(-(y2 - y1) / length) * 5, ((x2 - x1) / length) * 5];
    return [x1 + way * (x2 - x1) + aside_x, y1 + way * (y2 - y1) + aside_y];
  }

  /**
   * @param {Moment} moment
   * @param {boolean} editable
   */
  #links(moment, editable) {
    // Nothing reaches a member that is down, cut or not.
    const down = new Set(editable ? [] : moment.members.filter((member) => member.role === "down").map((member) => member.id));
    const lost = new Set(moment.cut.filter((link) => !link.some((id) => down.has(id))).map(([from, to]) => `${from}-${to}`));
    const led = new Map(leaders(moment).map((leader) => [leader.id, leader]));
    const ids = moment.members.map((member) => member.id);
    const pairs = ids.flatMap((a, index) => ids.slice(index + 1).map((b) => /** @type {const} */ ([a, b])));
    const segments = pairs.map(([a, b]) => this.#segment(a, b));
    const marks = lost.size > 0 ? placeMarks(segments) : [];
    return pairs.map(([a, b], index) => {
      const [from, to] = segments[index];
      const line = { x1: from[0], y1: from[1], x2: to[0], y2: to[1] };
      const cuts = [[a, b], [b, a]].filter(([sender, receiver]) => lost.has(`${sender}-${receiver}`));
      const group = piece("g", { class: cuts.length === 2 ? "link cut" : "link", "data-link": `${a}-${b}` }, piece("line", line));
      for (const member of moment.members) {
        const leader = led.get(member.follows ?? -1);
        const follows = leader && member.id !== leader.id && [a, b].includes(member.id) && [a, b].includes(leader.id) && member.role !== "down";
        if (follows && !lost.has(`${leader.id}-${member.id}`)) group.append(piece("line", { ...line, class: `follows ${tint(member.era)}` }));
      }
      const bar = cuts.length > 0 ? this.#bar(cuts[0][0], cuts[0][1], cuts.length === 2 ? marks[index] : null) : null;
      group.append(...bar?.shapes ?? [], piece("line", { ...line, class: "reach" }));
      this.#targets.push({ element: group, segment: segments[index], mark: bar?.mark ?? null });
      return group;
    });
  }

  /**
   * @param {number} from
   * @param {number} to
   * @returns {[Point, Point]}
   */
  #segment(from, to) {
    return [this.#places.get(from) ?? [0, 0], this.#places.get(to) ?? [0, 0]];
  }

  /**
   * A bar near the middle; or close to the one that is not heard, if it hears the other.
   * @param {number} from
   * @param {number} to
   * @param {Point | null} middle
   */
  #bar(from, to, middle) {
    const segment = this.#segment(from, to);
    const [[x1, y1], [x2, y2]] = segment;
    const length = Math.hypot(x2 - x1, y2 - y1) || 1;
    const mark = middle ?? spotOnSegment(segment, (this.#radius + 26) / length);
    const [x, y, dx, dy] = [...mark, (-(y2 - y1) / length) * 10, ((x2 - x1) / length) * 10];
    const bar = piece("line", { x1: x - dx, y1: y - dy, x2: x + dx, y2: y + dy, class: "bar" });
    return { mark, shapes: middle ? [bar] : [piece("line", { x1, y1, x2: x, y2: y, class: "vain" }), bar] };
  }

  /**
   * @param {Member} member
   * @param {Map<Member, number>} spans
   * @param {"term" | "epoch"} era
   */
  #member(member, spans, era) {
    const [[x, y], r] = [this.#places.get(member.id) ?? [0, 0], this.#radius];
    const group = piece("g", { class: `node ${member.role} ${tint(member.era)}`, "data-member": member.id });
    group.append(piece("circle", { cx: x, cy: y, r, class: "body" }));
    if (member.timer !== null && member.role !== "leader") {
      const timer = piece("circle", { cx: x, cy: y, r: r + 6, class: "timer", pathLength: 100, transform: `rotate(-90 ${x} ${y})` });
      group.append(piece("circle", { cx: x, cy: y, r: r + 6, class: "track" }), timer);
      this.#timers.set(member.id, timer);
      wind(timer, member.timer / (spans.get(member) || 1));
    }
    // The cross stands where the vote of the others is.
    const [cross, top] = [x + (r + 6) * Math.SQRT1_2, y - (r + 6) * Math.SQRT1_2];
    if (member.role === "down") group.append(piece("path", { d: `M${cross - 7} ${top - 7}l14 14m0 -14l-14 14`, class: "struck" }));
    group.append(piece("text", { x, y: y + r * 0.12, class: "name" }, String(member.id)), piece("text", { x, y: y + r * 0.52, class: "era" }, say(era, member.era)));
    if (member.role === "paused") group.append(piece("path", { d: `M${x - 4} ${y - r + 7}v10M${x + 4} ${y - r + 7}v10`, class: "halted" }));
    if (member.vote !== null && member.voter && member.role !== "down") group.append(this.#ballot(member, x, y));
    return group;
  }

  /**
   * The paper with the number of the member that got this one's vote, on the outer side.
   * @param {Member} member
   * @param {number} x
   * @param {number} y
   */
  #ballot(member, x, y) {
    const aside = (this.#radius + 6) * Math.SQRT1_2;
    const [left, top] = [x + (x < WIDTH / 2 - 1 ? -aside - 10 : aside - 10), y - aside - 12];
    return piece("g", { class: "ballot" },
      piece("rect", { x: left, y: top, width: 20, height: 22, rx: 3 }),
      piece("text", { x: left + 10, y: top + 16 }, String(member.vote)));
  }

  /** A line from the sender, with a cross where the message was lost. @param {[number, number][]} lost */
  #losses(lost) {
    return lost.map(([from, to]) => {
      const [[x1, y1], [x, y]] = [this.#between(from, to, 0), this.#between(from, to, 0.5)];
      return piece("g", { class: "loss" },
        piece("title", {}, `${from} ✗ ${to}`),
        piece("path", { d: `M${x1} ${y1}L${x} ${y}`, class: "vain" }),
        piece("path", { d: `M${x - 6} ${y - 6}l12 12m0 -12l-12 12`, class: "bar" }));
    });
  }

  /** What is under way waits near its sender, the oldest in front. @param {Moment} moment */
  #flying(moment) {
    this.#waiting.clear();
    /** @type {Map<string, number>} */
    const queues = new Map();
    return moment.flying.flatMap((flight, index) => {
      const link = `${flight.from}-${flight.to}`;
      const place = queues.get(link) ?? 0;
      queues.set(link, place + 1);
      if (place > 2) return [];
      // Where several links cross, it would not be seen on which one it is.
      const part = 0.24 - place * 0.1;
      const [cx, cy] = this.#between(flight.from, flight.to, part);
      const dot = piece("g", { class: "flying", "data-flight": index }, piece("circle", { cx, cy, r: SMALL }), piece("circle", { cx, cy, r: 13, class: "reach" }));
      dot.append(piece("title", {}, `${flight.from} → ${flight.to} ${flight.text}`));
      this.#targets.push({ element: dot, segment: [[cx, cy], [cx, cy]], mark: [cx, cy] });
      if (!this.#waiting.has(kind(flight))) this.#waiting.set(kind(flight), { dot, part });
      return [dot];
    });
  }

  /**
   * Timers as they are `passed` milliseconds after this moment, of `total` until the next one.
   * @param {Moment} moment
   * @param {Map<Member, number>} spans
   * @param {number} passed
   * @param {number} total
   */
  wind(moment, spans, passed, total) {
    for (const member of moment.members) {
      const timer = this.#timers.get(member.id);
      // One that would have ended long before was started anew by what is not shown.
      const ran = member.timer !== null && member.role !== "paused" && member.timer > total - 1;
      if (timer && ran && member.timer !== null) wind(timer, Math.max(0, member.timer - passed) / (spans.get(member) || 1));
    }
  }

  /**
   * Messages at `part` of their way, from where they waited. Those that are lost get half as far.
   * @param {NonNullable<Moment["moved"]>[]} moved
   * @param {number} part
   * @param {boolean} pulse
   */
  travel(moved, part, pulse) {
    this.#traffic.replaceChildren(...moved.map((message) => {
      const { from, to, arrived } = message;
      const waited = this.#waiting.get(kind(message));
      waited?.dot.setAttribute("visibility", "hidden");
      const begin = waited?.part ?? 0;
      const [cx, cy] = this.#between(from, to, begin + (arrived ? part : Math.min(part, 0.5)) * (1 - begin));
      const lost = !arrived && part >= 0.5;
      return piece("circle", { cx, cy, r: pulse ? SMALL : 7, class: lost ? "lost" : "message", opacity: lost ? 2 * (1 - part) : 1 });
    }));
  }
}

/**
 * Messages with the same name on the same link are alike.
 * @param {{ from: number, to: number, name: string }} message
 */
function kind({ from, to, name }) {
  return `${from}-${to} ${name}`;
}

/**
 * @param {SVGElement} timer
 * @param {number} part
 */
function wind(timer, part) {
  timer.setAttribute("stroke-dasharray", `${Math.max(0, Math.min(1, part)) * 100} 200`);
}
