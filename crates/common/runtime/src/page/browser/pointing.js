// Decides which of the overlapping links in a ring the user points at. The lab uses this module too.

/** @typedef {[number, number]} Spot */
/** @typedef {[Spot, Spot]} Segment */
/** A `mark`, such as the cross on a cut link, takes precedence over all segments. @typedef {{ element: Element, segment: Segment, mark: Spot | null }} Target */

/** Maximum distance from the pointer to its target. */
const POINTER_REACH = 11;
/** Distance from the other links that is sufficient for a mark. */
const MARK_CLEARANCE = 26;
/** Candidate positions of a mark, as parts of its segment, from the middle outward. */
const MARK_PARTS = Array.from({ length: 21 }, (_, index) => 0.5 + 0.02 * Math.ceil(index / 2) * (-1) ** index);

/**
 * Returns a position for a mark on each segment: near its middle, but clear of crossings and of the other marks.
 * @param {Segment[]} segments
 */
export function placeMarks(segments) {
  /** @type {Spot[]} */
  const marks = [];
  for (const segment of segments) {
    const clearance = (/** @type {Spot} */ spot) => Math.min(
      MARK_CLEARANCE,
      ...segments.filter((other) => other !== segment).map((other) => distanceToSegment(spot, other)),
      ...marks.map((mark) => distanceToSpot(spot, mark) / 2),
    );
    const spots = MARK_PARTS.map((part) => spotOnSegment(segment, part));
    const clearances = spots.map((spot) => Math.round(clearance(spot)));
    marks.push(spots[clearances.indexOf(Math.max(...clearances))]);
  }
  return marks;
}

/**
 * Returns the target that is nearest to the pointer, whichever is drawn on top.
 * @template {Target} T
 * @param {SVGSVGElement} svg
 * @param {MouseEvent} event
 * @param {T[]} targets
 * @returns {T | undefined}
 */
export function pointedAt(svg, event, targets) {
  const hit = targets.find(({ element }) => event.target instanceof Node && element.contains(event.target));
  // Assistive technology clicks an element without a position.
  if (!hit || (event.type === "click" && event.detail === 0)) return hit;

  const { x, y } = new DOMPoint(event.clientX, event.clientY).matrixTransform(svg.getScreenCTM()?.inverse());
  const distances = targets.map(({ segment, mark }) => {
    const toMark = mark ? distanceToSpot([x, y], mark) : Infinity;
    return toMark < POINTER_REACH ? toMark - POINTER_REACH : distanceToSegment([x, y], segment);
  });
  return targets[distances.indexOf(Math.min(...distances))];
}

/**
 * Keeps the attribute `data-pointed` on the target that a click would select.
 * @param {SVGSVGElement} svg
 * @param {() => Target[]} targets
 */
export function markPointed(svg, targets) {
  const update = (/** @type {MouseEvent} */ event) => {
    const pointed = pointedAt(svg, event, targets())?.element;
    for (const { element } of targets()) element.toggleAttribute("data-pointed", element === pointed);
  };
  for (const type of /** @type {const} */ (["pointerover", "pointermove", "pointerleave"])) svg.addEventListener(type, update);
}

/**
 * @param {Segment} segment
 * @param {number} part
 * @returns {Spot}
 */
export function spotOnSegment([[x1, y1], [x2, y2]], part) {
  return [x1 + part * (x2 - x1), y1 + part * (y2 - y1)];
}

/**
 * @param {Spot} spot
 * @param {Segment} segment
 */
function distanceToSegment([x, y], segment) {
  const [[x1, y1], [x2, y2]] = segment;
  const part = ((x - x1) * (x2 - x1) + (y - y1) * (y2 - y1)) / (distanceToSpot(...segment) ** 2 || 1);
  return distanceToSpot([x, y], spotOnSegment(segment, Math.max(0, Math.min(1, part))));
}

/**
 * @param {Spot} one
 * @param {Spot} other
 */
function distanceToSpot([x1, y1], [x2, y2]) {
  return Math.hypot(x2 - x1, y2 - y1);
}
