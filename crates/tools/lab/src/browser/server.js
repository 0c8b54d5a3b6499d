// What is asked of `quorate lab`. A file that was kept asks nothing.
import { hearVotes } from "./moments.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./words.js").Lang} Lang */
/** @typedef {Record<Lang, string>} Title */
/** @typedef {{ id: string, title: Title, protocol: "raft" | "zab", script: string }} Story */
/** What a kept file holds: `step` is null if it opens where it ended early. */
/** @typedef {{ film: Film, title: Title, take: number, step: number | null, moment: number, lang: Lang }} Kept */

/** The server is not there. */
export class Gone extends Error {}

/**
 * @param {string} path
 * @param {unknown} [body]
 * @returns {Promise<Response>}
 */
async function ask(path, body) {
  const sent = body === undefined ? {} : { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  const answer = await fetch(path, sent).catch(() => {
    throw new Gone();
  });
  if (!answer.ok) throw new Error(await answer.text());
  return answer;
}

/** @returns {Promise<Story[]>} */
export async function fetchStories() {
  return (await ask("/stories")).json();
}

/**
 * @param {string} id
 * @returns {Promise<Film>}
 */
export async function fetchStory(id) {
  return hearVotes(await (await ask(`/story/${encodeURIComponent(id)}`)).json());
}

/**
 * @param {import("./script.js").Script} script
 * @returns {Promise<Film>}
 */
export async function fetchPlay(script) {
  return hearVotes(await (await ask("/play", script)).json());
}

/**
 * One HTML file that plays this.
 * @param {Kept} kept
 */
export async function fetchFile(kept) {
  return (await ask("/keep", kept)).blob();
}

/** What this file holds, if it is one that was kept. @returns {Kept | null} */
export function keptHere() {
  const kept = document.getElementById("kept");
  if (!kept) return null;
  const { film, ...how } = JSON.parse(kept.textContent ?? "");
  return { ...how, film: hearVotes(film) };
}
