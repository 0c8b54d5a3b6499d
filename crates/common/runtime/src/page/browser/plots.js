// Plots of the request rate and latency.
import { find, setText, shape } from "./dom.js";
import { count, latency } from "./format.js";
import { SPAN_MS } from "./minute.js";

/** @param {import("./view").View} view */
export function drawPlots({ requests, now }) {
  const points = requests.filter(({ wall_ms }) => wall_ms > now - SPAN_MS);
  const xs = points.map(({ wall_ms }) => 100 * (1 - (now - wall_ms) / SPAN_MS));
  drawPlot("rate", xs, points.map((point) => point.per_second), (value) => `${count(value)}/s`);
  drawPlot("latency", xs, points.map((point) => point.latency_us), latency);
}

/**
 * Plots from zero to the peak, in a box of 100 by 100. Missing values leave gaps.
 * @param {string} id
 * @param {number[]} xs
 * @param {(number | null)[]} values
 * @param {(value: number) => string} format
 */
function drawPlot(id, xs, values, format) {
  const peak = Math.max(0, ...values.map((value) => value ?? 0));
  let [line, area] = ["", ""];
  for (const [index, value] of values.entries()) {
    if (value === null) continue;
    const point = `${xs[index]} ${97 - (90 * value) / (peak || 1)}`;
    const [isFirst, isLast] = [index - 1, index + 1].map((neighbor) => typeof values[neighbor] !== "number");
    line += `${isFirst ? `M${point}` : ""}L${point}`;
    area += `${isFirst ? `M${xs[index]} 100` : ""}L${point}${isLast ? "V100Z" : ""}`;
    // A single request must remain visible.
    if (isFirst && isLast) line += "V100";
  }
  find(id, SVGSVGElement).replaceChildren(shape("path", { class: "area", d: area }), shape("path", { class: "line", d: line }));
  const latest = values.at(-1);
  setText(find(`${id}-latest`, HTMLElement), typeof latest === "number" ? format(latest) : "–");
  setText(find(`${id}-peak`, HTMLElement), peak > 0 ? `peak ${format(peak)}` : "");
}
