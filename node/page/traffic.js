// traffic.js - charts of the cluster's request rates and latency.
import { byId, html, svg, update } from "./dom.js";
import * as format from "./format.js";
import { measure } from "./rates.js";

/** @typedef {import("./rates.js").Load} Load */

const WINDOW_S = 60;

/** @type {{time: number, client: Load, replica: Load}[]} newest first */
let points = [];

/**
 * Draws values from 0 to 1, with gaps for NaN.
 * @param {number[]} values one for each point
 */
function chart(values) {
  const runs = /** @type {number[][][]} */ ([[]]);
  values.forEach((value, i) => {
    if (Number.isNaN(value)) runs.unshift([]);
    else runs[0].push([points[i].time - points[0].time, -0.9 * value]);
  });
  const viewBox = `${-WINDOW_S} -1 ${WINDOW_S} 1`;
  return svg("svg", { viewBox, preserveAspectRatio: "none", "aria-hidden": "true" },
    ...runs.filter((run) => run.length > 1).flatMap((run) => [
      svg("polygon", { points: `${run[0][0]},0 ${run.join(" ")} ${run[run.length - 1][0]},0` }),
      svg("polyline", { points: run.join(" ") }),
    ]));
}

/**
 * @param {string} title
 * @param {number[]} values
 * @param {(value: number) => string} unit
 * @param {Element} note
 */
function figure(title, values, unit, note) {
  const peak = Math.max(...values.filter(Number.isFinite), 0);
  return html("figure", {},
    html("figcaption", {}, html("small", {}, title), html("strong", {}, unit(values[0])), note),
    html("small", { class: "peak" }, peak > 0 ? `peak ${unit(peak)}` : ""),
    chart(values.map((value) => value / (peak || 1))));
}

/** @param {string} name @param {Load[]} loads */
function figures(name, loads) {
  const { rate, errors, p50 } = loads[0];
  const failing = errors > 0
    ? html("span", { class: "error" }, `${format.rate(errors)} failing`)
    : html("span", { class: "muted" }, Number.isNaN(rate) ? "no data" : "no errors");
  const median = html("span", { class: "muted" }, rate > 0 ? `median ${format.latency(p50)}` : "");
  return [
    figure(`${name} requests`, loads.map((load) => load.rate), format.rate, failing),
    figure(`${name} latency, p99`, loads.map((load) => load.p99), format.latency, median),
  ];
}

/**
 * Adds a point to each chart.
 * @param {import("./api.js").Status[][]} histories see measure()
 */
export function renderTraffic(histories) {
  const time = performance.now() / 1000;
  points = [
    {
      time,
      client: measure(histories, ["kv", "list", "s3"]),
      replica: measure(histories, ["replica"]),
    },
    ...points.filter((point) => time - point.time <= WINDOW_S),
  ];
  update(byId("traffic"),
    ...figures("HTTP API", points.map((point) => point.client)),
    ...figures("Replica", points.map((point) => point.replica)));
}
