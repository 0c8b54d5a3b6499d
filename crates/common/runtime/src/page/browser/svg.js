// Pieces of a drawing. Text is set as text, never as markup.

/**
 * @param {string} name
 * @param {Record<string, string | number>} attributes
 * @param {string} [text]
 * @returns {SVGElement}
 */
export function piece(name, attributes, text) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, String(value));
  if (text !== undefined) element.textContent = text;
  return element;
}

/**
 * The colour of a member, by its place.
 * @param {import("./view").Member[]} members
 * @param {string} name
 */
export function colour(members, name) {
  const place = members.findIndex((member) => member.name === name);
  return place < 0 ? "" : `m${place % 9}`;
}
