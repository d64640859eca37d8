// ring.js - draws the hash space, coloured by first replica, around each node's total share of it.
import { byId, html, hue, svg, update } from "./dom.js";
import * as format from "./format.js";

/**
 * Draws arcs clockwise from the top, as the dashes of a circle.
 * @param {number} r
 * @param {number} width
 * @param {number[]} edges where the arcs alternately start and end, ascending from 0 to 1
 */
function arcs(r, width, edges) {
  const lengths = [...edges, 2].map((edge, i) => (edge - (edges[i - 1] || 0)) * 2 * Math.PI * r);
  const dashes = [0, ...lengths].join(" ");
  return svg("circle", {
    r, "stroke-width": width, "stroke-dasharray": dashes, transform: "rotate(-90)",
  });
}

/**
 * Returns the edges of a node's runs of samples.
 * @param {number[]} samples
 * @param {number} node
 */
function edgesOf(samples, node) {
  return [...samples, -1].flatMap((owner, i) =>
    (owner === node) === (samples[i - 1] === node) ? [] : [i / samples.length]);
}

/**
 * @param {import("./api.js").Status} status
 * @param {import("./health.js").State[]} states by node index
 * @param {number[]} samples from GET /ring
 */
export function renderRing({ nodes, ring }, states, samples) {
  let end = 0;
  const groups = nodes.map(({ id }, i) => {
    const share = ring.share[id] || 0;
    const gap = Math.min(0.004, share / 4);
    end += share;
    return svg("g", { class: states[i].level === "good" ? hue(i) : states[i].level },
      svg("title", {}, `${id}: first replica of ${format.number(100 * share)}% of the ring`),
      arcs(90, 18, edgesOf(samples, i)),
      arcs(72, 4, [end - share + gap, end - gap]));
  });
  const known = states.every(({ level }) => level !== "unknown");
  const voting = known ? states.filter(({ level }) => level === "good").length : "?";
  const label = `Hash ring: ${voting} of ${nodes.length} nodes voting`;
  update(byId("ring"),
    svg("svg", { viewBox: "-100 -100 200 200", role: "img", "aria-label": label }, ...groups,
      svg("text", { class: "count", y: 4 }, `${voting} / ${nodes.length}`),
      svg("text", { y: 22 }, "nodes voting")),
    html("small", {}, [
      format.count(Math.min(ring.replication_factor, nodes.length), "replica"),
      format.count(ring.total_vnodes, "virtual node"),
      ring.hash,
    ].join(" · ")));
}
