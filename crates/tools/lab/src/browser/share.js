// Sharing: as a link, a file or a script.
import { commandsUpTo, toGolden, toLink } from "./script.js";
import { fetchFile } from "./server.js";
import { find } from "./svg.js";
import { language, say } from "./words.js";

/** @typedef {import("./film").Film} Film */
/** @typedef {import("./moments.js").Place} Place */
/** @typedef {import("./server.js").Title} Title */

/** What is shown now. @typedef {{ film: Film, place: Place, title: Title, story: string | null }} Shown */

/**
 * The address that leads to this place.
 * @param {Shown} shown
 */
export function linkTo({ film, place, story }) {
  const at = `${place.step + 1}${place.take > 0 ? `/${place.take + 1}` : ""}`;
  if (story !== null) return `#${story}/${at}`;
  const commands = commandsUpTo(film, { take: place.take, step: Infinity });
  const isLast = place.step + 1 === film.takes[place.take].steps.length;
  return `#${toLink({ protocol: film.protocol, commands, ...(isLast ? {} : { step: place.step }) })}`;
}

/** @param {() => Shown | null} now */
export function offerSharing(now) {
  const on = (/** @type {string} */ id, /** @type {(shown: Shown) => Promise<string>} */ act) => {
    find(id, HTMLButtonElement).addEventListener("click", async () => {
      const shown = now();
      find("copy", HTMLTextAreaElement).hidden = true;
      if (shown) find("shared", HTMLElement).textContent = await act(shown).catch((error) => error.message || say("gone"));
    });
  };
  on("link", (shown) => copy(new URL(linkTo(shown), location.href).href));
  on("script", ({ film, place }) => copy(toGolden(film, place.take)));
  on("keep", async ({ film, place, title, story }) => {
    const file = await fetchFile({ film, title, ...place, lang: language() });
    const link = document.createElement("a");
    link.href = URL.createObjectURL(file);
    link.download = `${story ?? film.protocol}.html`;
    link.click();
    setTimeout(() => URL.revokeObjectURL(link.href), 10_000);
    return say("kept");
  });
}

/** @param {string} text */
async function copy(text) {
  try {
    await navigator.clipboard.writeText(text);
    return say("copied");
  } catch {
    const area = find("copy", HTMLTextAreaElement);
    area.hidden = false;
    area.value = text;
    area.select();
    return say("uncopied");
  }
}
