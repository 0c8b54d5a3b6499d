// Formats quantities and shortens member names.

/** @param {number} micros */
export function latency(micros) {
  if (micros < 100) return `${micros} µs`;
  if (micros < 10_000) return `${(micros / 1e3).toFixed(1)} ms`;
  return micros < 1e6 ? `${Math.floor(micros / 1e3)} ms` : `${(micros / 1e6).toFixed(1)} s`;
}

/** @param {number} value */
export function count(value) {
  return value.toLocaleString("en");
}

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.floor(Math.log10(Math.max(1, bytes)) / 3);
  const value = bytes / 1000 ** power;
  return `${value.toFixed(power > 0 && value < 10 ? 1 : 0)} ${["B", "kB", "MB", "GB", "TB", "PB", "EB"][power]}`;
}

/** @param {number} seconds */
export function period(seconds) {
  if (seconds < 2 * 3600) return `${Math.round(seconds / 60)} min`;
  return seconds < 47 * 3600 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} days`;
}

/**
 * Escapes control characters, which are invisible or reorder the surrounding text.
 * @param {string} text
 */
export function printable(text) {
  return text.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (character) => `\\u{${character.charCodeAt(0).toString(16)}}`);
}

/**
 * Shortens names so that they remain distinct.
 * @param {string[]} names
 * @param {number} lengthMax
 */
export function shorten(names, lengthMax) {
  const head = (/** @type {string} */ name, length = lengthMax) => (name.length > length ? `${name.slice(0, length - 1)}…` : name);
  const tail = (/** @type {string} */ name) => (name.length > lengthMax ? `…${name.slice(1 - lengthMax)}` : name);
  const hosts = names.map((name) => name.replace(/\.\D.*/, ""));
  const cores = withoutCommonWords(names);
  const candidates = [names, hosts, cores, hosts.map(tail), cores.map(tail), cores.map((name) => head(name))];
  const fitting = candidates.find((labels) => new Set(labels).size === names.length && labels.every((label) => label && label.length <= lengthMax));
  return fitting ?? cores.map((name, index) => `${head(name, lengthMax - 4)} #${index + 1}`);
}

/**
 * Replaces the words that all names begin or end with by an ellipsis.
 * @param {string[]} names
 */
function withoutCommonWords(names) {
  const lists = names.map((name) => name.split(/(?=[-._ ])/));
  const isCommon = (/** @type {number} */ at) => lists.length > 1 && lists.every((words) => words.length > 2 && words.at(at) === lists[0].at(at));
  const after = isCommon(-1) ? "…" : "";
  while (isCommon(-1)) lists.forEach((words) => words.pop());
  const before = isCommon(0) ? "…" : "";
  while (isCommon(0)) lists.forEach((words) => words.shift());
  return lists.map((words) => before + words.join("").replace(/^[-._ ]/, "") + after);
}
