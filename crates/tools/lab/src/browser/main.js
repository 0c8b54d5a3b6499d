// Shows what the address names: the list of stories, one story, or a user's script.
import { offerCluster, showCatalogue } from "./catalogue.js";
import { showKey } from "./key.js";
import { following, momentAt, stepAt } from "./moments.js";
import { linkOrder, selecting, showOrders } from "./orders.js";
import { Player } from "./player.js";
import { Playground } from "./playground.js";
import { commandsUpTo, fromLink, toLink } from "./script.js";
import { fetchPlay, fetchStories, fetchStory, Gone, keptHere } from "./server.js";
import { linkTo, offerSharing } from "./share.js";
import { Stage } from "./stage.js";
import { find, part } from "./svg.js";
import { markTake, offerTakes } from "./takes.js";
import { both, fillWords, language, say, speak } from "./words.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./moments.js").Place} Place */

/** What is played: a story has a number, a script of the playground has none. @typedef {{ film: Film, title: import("./server.js").Title, story: string | null }} Played */
/** @type {Played | null} */
let open = null;
/** @type {import("./server.js").Story[]} */
let stories = [];
const kept = keptHere();
const stage = new Stage();
const player = new Player(stage);
const playground = new Playground((film, place, how) => {
  if (open) show({ ...open, film }, place, how);
});

/**
 * @param {Played} what
 * @param {Place} place
 * @param {"still" | "step" | "rest"} how
 */
function show(what, place, how) {
  open = what;
  stage.editable = what.story === null && kept === null;
  find("index", HTMLElement).hidden = true;
  find("stage", HTMLElement).hidden = false;
  find("playground", HTMLElement).hidden = !stage.editable;
  // Orders take the place beside the ring.
  if (stage.editable) find("below", HTMLElement).prepend(find("told", HTMLElement));
  else find("playground", HTMLElement).after(find("told", HTMLElement));
  find("change", HTMLElement).hidden = stage.editable || kept !== null;
  for (const id of ["link", "keep"]) find(id, HTMLElement).hidden = kept !== null;
  // A run of the simulator has no commands.
  const isScript = what.film.takes.some((take) => take.steps.some((step) => step.commands.length > 0));
  find("script", HTMLElement).hidden = !isScript;
  find("kept-note", HTMLElement).hidden = kept === null || !isScript;
  player.open(what.film, place, how);
  nameEverything();
}

/** Whatever depends on the language and not on the moment. */
function nameEverything() {
  fillWords();
  for (const button of document.querySelectorAll("[data-speak]")) {
    button.setAttribute("aria-pressed", String(button.getAttribute("data-speak") === language()));
  }
  find("all", HTMLElement).hidden = open === null || kept !== null;
  find("own", HTMLElement).hidden = stage.editable && open !== null || kept !== null;
  document.title = open ? `${open.title[language()]} – quorate lab` : "quorate lab";
  if (!open) return showCatalogue(stories);
  const { film, title, story } = open;
  find("name", HTMLElement).textContent = title[language()];
  offerTakes(film, player);
  const next = story === null ? undefined : stories[stories.findIndex(({ id }) => id === story) + 1];
  const link = find("next-story", HTMLAnchorElement);
  link.replaceChildren(...(next ? [say("next_story"), part("span", {}, `: ${next.title[language()]}`)] : []));
  link.href = `#${next?.id ?? ""}`;
  offerNext(film, player.place);
}

/**
 * After the last step comes the next story.
 * @param {Film} film
 * @param {Place} place
 */
function offerNext(film, place) {
  const isOver = !following(film, place) && place.moment + 1 >= stepAt(film, place).moments.length;
  const link = find("next-story", HTMLAnchorElement);
  link.hidden = !isOver || !link.textContent;
  const next = find("next", HTMLElement);
  next.setAttribute("aria-disabled", String(isOver));
  next.textContent = say((following(film, place) ?? place).take === place.take ? "next" : "next_case");
}

/** What the key was made for. @type {{ film: Film, take: number, lang: string } | null} */
let explained = null;

/**
 * @param {Film} film
 * @param {number} take
 */
function explain(film, take) {
  const lang = language();
  if (explained?.film === film && explained.take === take && explained.lang === lang) return;
  explained = { film, take, lang };
  showKey(film, take, stage.editable);
}

/** The first page. */
function showIndex() {
  open = null;
  player.leave();
  find("stage", HTMLElement).hidden = true;
  find("index", HTMLElement).hidden = false;
  nameEverything();
}

/** How often the address has changed: what was asked for before is not shown any more. */
let followed = 0;

/** Shows what the address names. */
async function follow() {
  followed += 1;
  const turn = followed;
  const link = location.hash.slice(1);
  const script = fromLink(link);
  const trouble = find("trouble", HTMLElement);
  trouble.textContent = "";
  const loading = setTimeout(() => {
    find("loading", HTMLElement).hidden = false;
  }, 500);
  try {
    if (script) {
      playground.begin();
      const film = await fetchPlay(script);
      if (turn !== followed) return;
      if (!film.takes[0]?.steps.length) throw new Error(film.fault?.text);
      show({ film, title: both("playground"), story: null }, { take: 0, step: script.step ?? Infinity, moment: Infinity }, "still");
    } else if (link) {
      const [id, step, take] = link.split("/");
      const film = await fetchStory(id);
      if (turn !== followed) return;
      const title = stories.find((story) => story.id === id)?.title ?? { en: id, zh: id };
      show({ film, title, story: id }, { take: Number(take ?? 1) - 1, step: Number(step ?? 1) - 1, moment: Infinity }, step ? "still" : "step");
    } else {
      showIndex();
    }
  } catch (error) {
    if (turn === followed) showIndex();
    trouble.textContent = error instanceof Gone ? say("gone") : String(error instanceof Error ? error.message : error);
  }
  clearTimeout(loading);
  if (turn === followed) find("loading", HTMLElement).hidden = true;
}

/** @param {Film} film @param {Place} place @param {boolean} settled */
stage.shown = (film, place, settled) => {
  markTake(place);
  offerNext(film, place);
  explain(film, place.take);
  if (!settled || !open || kept) return;
  history.replaceState(null, "", linkTo({ ...open, film, place }));
  if (stage.editable) offerOrders(film, place);
};
stage.jump = (/** @type {Place} */ place) => player.go(place);

/**
 * @param {Film} film
 * @param {Place} place
 */
function offerOrders(film, place) {
  playground.see(film, place);
  const choose = (/** @type {number} */ id) => {
    stage.chosen = id;
    player.go(player.place);
  };
  const moment = momentAt(film, place);
  const act = playground.act.bind(playground);
  showOrders(find("playground", HTMLElement), { film, moment, chosen: stage.chosen ?? 1, canUndo: playground.canUndo }, { act, undo: () => playground.undo(), choose });
  find("ring", SVGSVGElement).onclick = (event) => {
    const touched = stage.ring.clicked(event);
    // A double click would heal the link that it has cut, or cut the link under a delivered message.
    if (!(touched instanceof SVGElement) || !stage.editable || event.detail > 1) return;
    const { flight, member, link } = touched.dataset;
    const beside = find("moving", HTMLElement);
    if (flight) act([`deliver ${selecting(moment.flying[Number(flight)])}`], beside);
    else if (member) choose(Number(member));
    else if (link) act([linkOrder(moment, ...pair(link))], beside);
  };
}

/** @param {string} link @returns {[number, number]} */
function pair(link) {
  const [a, b] = link.split("-").map(Number);
  return [a, b];
}

/** @type {[string, () => void][]} */
const CONTROLS = [["back", () => player.back()], ["next", () => player.next()], ["play", () => player.toggle()], ["earlier", () => player.earlier()], ["later", () => player.later()]];
for (const [id, act] of CONTROLS) find(id, HTMLButtonElement).addEventListener("click", act);
const KEYS = new Map([["ArrowLeft", "back"], ["ArrowRight", "next"], [" ", "play"], [",", "earlier"], [".", "later"]]);
document.addEventListener("keydown", (event) => {
  const control = KEYS.get(event.key);
  const busy = event.target instanceof Element && event.target.closest(event.key === " " ? "input, select, textarea, button, summary, a" : "input, select, textarea");
  if (!control || busy || !open || event.ctrlKey || event.altKey || event.metaKey) return;
  event.preventDefault();
  find(control, HTMLButtonElement).click();
});
for (const button of document.querySelectorAll("[data-speak]")) {
  button.addEventListener("click", () => {
    speak(button.getAttribute("data-speak") === "zh" ? "zh" : "en", true);
    stage.forget();
    if (open) player.go(player.place);
    nameEverything();
  });
}
find("change", HTMLButtonElement).addEventListener("click", () => {
  if (open) location.hash = toLink({ protocol: open.film.protocol, commands: commandsUpTo(open.film, player.place) });
});
offerCluster((script) => {
  location.hash = toLink(script);
});
offerSharing(() => (open ? { ...open, place: player.place } : null));

speak(kept?.lang ?? language(), false);
if (kept) {
  const { film, title, take, step, moment } = kept;
  const place = step === null ? { take: film.fault?.take ?? take, step: film.fault?.step ?? 0, moment: Infinity } : { take, step, moment };
  show({ film, title, story: null }, place, "still");
} else {
  fillWords();
  addEventListener("hashchange", async () => {
    await follow();
    // Move the focus to the start of the new content, for keyboard and screen reader users.
    find(open ? "name" : "heading", HTMLElement).focus();
  });
  try {
    stories = await fetchStories();
  } catch {
    find("trouble", HTMLElement).textContent = say("gone");
  }
  follow();
}
