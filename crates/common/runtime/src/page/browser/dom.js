// Creates and updates elements. Text is never interpreted as markup.
import { printable } from "./format.js";

/**
 * @template {Element} T
 * @param {string} id
 * @param {new () => T} kind
 * @returns {T}
 */
export function find(id, kind) {
  const found = document.getElementById(id);
  if (!(found instanceof kind)) throw new Error(`the page has no ${id}`);
  return found;
}

/**
 * Appends a new HTML element.
 * @template {keyof HTMLElementTagNameMap} K
 * @param {Element} parent
 * @param {K} tag
 */
export function append(parent, tag, className = "", text = "") {
  const child = parent.appendChild(document.createElement(tag));
  if (className) child.className = className;
  setText(child, text);
  return child;
}

/**
 * Creates an SVG element.
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @returns {SVGElement}
 */
export function shape(tag, attributes, text = "") {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  setAttributes(element, attributes);
  setText(element, text);
  return element;
}

/**
 * Skips unchanged text, which keeps its selection and is not announced again by a screen reader.
 * @param {Element} element
 * @param {string} text
 */
export function setText(element, text) {
  const escaped = printable(text);
  if (element.textContent !== escaped) element.textContent = escaped;
}

/**
 * Skips unchanged attributes, so that animations do not restart.
 * @param {Element} element
 * @param {Record<string, string | number>} attributes
 */
export function setAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (element.getAttribute(name) !== String(value)) element.setAttribute(name, String(value));
  }
}

/** @type {WeakMap<Element, string>} */
const listed = new WeakMap();

/**
 * Rebuilds a list if its items have changed.
 * @template T
 * @param {Element} list
 * @param {T[]} items
 * @param {(element: HTMLLIElement, item: T) => void} fill
 */
export function setItems(list, items, fill) {
  const json = JSON.stringify(items);
  if (listed.get(list) === json) return;
  listed.set(list, json);
  list.replaceChildren();
  for (const item of items) fill(append(list, "li"), item);
}
