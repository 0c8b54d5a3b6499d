// A script as text: in a link, and as a golden script.

/** @typedef {import("./film").Film} Film */
/** `step`: where it opens, if not at its end. @typedef {{ protocol: "raft" | "zab", commands: string[], step?: number }} Script */

/**
 * What stands behind `#`, such as `raft&cluster+3&run+1s`; `raft@1&…` opens at the first step.
 * @param {Script} script
 */
export function toLink({ protocol, commands, step }) {
  const written = commands.map((command) => encodeURIComponent(command).replace(/%20/g, "+").replace(/%3D/g, "=").replace(/%3A/g, ":"));
  return [step === undefined ? protocol : `${protocol}@${step + 1}`, ...written].join("&");
}

/**
 * @param {string} link without `#`
 * @returns {Script | null} null if it is no script
 */
export function fromLink(link) {
  const [begin, ...written] = link.split("&");
  const [protocol, step] = begin.split("@");
  if (protocol !== "raft" && protocol !== "zab") return null;
  try {
    const commands = written.map((command) => decodeURIComponent(command.replace(/\+/g, " ")).trim()).filter(Boolean);
    return { protocol, commands, ...(step ? { step: Number(step) - 1 } : {}) };
  } catch {
    return null;
  }
}

/**
 * The commands of one take, up to and with this step.
 * @param {Film} film
 * @param {{ take: number, step: number }} place
 */
export function commandsUpTo(film, place) {
  return film.takes[place.take].steps.slice(0, place.step + 1).flatMap((step) => step.commands);
}

/**
 * A golden script of one take. What it prints is written below each `---` when it runs.
 * @param {Film} film
 * @param {number} take
 */
export function toGolden(film, take) {
  const about = `# protocol: ${film.protocol}\n# Created in \`quorate lab\`. \`UPDATE_GOLDENFILES=1 cargo test -p script\` generates the expected output.`;
  const blocks = film.takes[take].steps.map(({ en, commands }) => [...(en ? [`# ${en}`] : []), ...commands, "---"].join("\n"));
  return `${[about, ...blocks].join("\n\n")}\n`;
}

/**
 * The protocol that a pasted script names, if any, and its commands, without its comments and what it printed.
 * @param {string} text
 */
export function fromGolden(text) {
  const protocol = /^[ \t]*# protocol:(.*)/m.exec(text)?.[1].trim();
  const commands = text.split(/\n\s*\n/).flatMap((block) => {
    const lines = block.split("\n").map((line) => line.trim());
    const end = lines.indexOf("---");
    return lines.slice(0, end < 0 ? lines.length : end).filter((line) => line && !line.startsWith("#"));
  });
  return { protocol, commands };
}
