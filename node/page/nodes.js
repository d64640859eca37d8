// nodes.js - the table of nodes.
import { byId, html, hue, update } from "./dom.js";
import * as format from "./format.js";
import { downtimeOf, withProblems } from "./health.js";
import { measure } from "./rates.js";

/** @typedef {import("./api.js").Peer} Peer */
/** @typedef {import("./api.js").Status} Status */
/**
 * Takes a node's statuses, and the kinds of its problems.
 * @typedef {(statuses: Status[], kinds: string[]) => import("./dom.js").Child[]} Cell
 */

/** @param {string} text */
const note = (text) => html("small", {}, text);

/** @param {string} label @param {number} value @param {number} max @param {string} tone */
function bar(label, value, max, tone) {
  return html("progress", { "aria-label": label, value, max, class: tone });
}

/** @type {Cell} */
function spaceCell([{ node, nodes }], kinds) {
  const { disk_room: room = 0, disk_total: total = 0 } = nodes.find(({ id }) => id === node) || {};
  if (!total) return [format.UNKNOWN];
  return [
    `${format.bytes(room)} left`,
    html("span", { class: "muted" }, ` of ${format.bytes(total)}`),
    bar("Space used", total - room, total, kinds.includes("low_space") ? "warn" : "unknown"),
  ];
}

/** @type {Cell} */
function keysCell([{ live_keys: live, tombstones = 0 }]) {
  if (live === undefined) return [format.UNKNOWN];
  return [format.number(live), note(format.count(tombstones, "tombstone"))];
}

/** @type {Cell} */
function loadCell(statuses) {
  const { rate, p99 } = measure([statuses], ["replica"]);
  return [format.rate(rate), note(`p99 ${format.latency(p99)}`)];
}

/** @type {Cell} */
function repairCell([{ repair }]) {
  if (!repair) return [format.UNKNOWN];
  const { keys_recovered: done, keys_found: found } = repair;
  if (repair.recovering) {
    const text = `${format.number(done)} of ${format.count(found, "key")}`;
    return [text, bar("Recovery", done, found, "warn")];
  }
  const backlog = repair.behind + repair.damaged;
  const queued = backlog > 0 ? `${format.count(backlog, "key")} queued` : "No backlog";
  return [
    repair.missing ? `${format.count(repair.missing, "key")} missing` : queued,
    note(`${format.number(repair.mended + repair.healed)} repaired`),
  ];
}

const COLUMNS = Object.entries({
  "Space": spaceCell,
  "Live keys": keysCell,
  "Replica requests": loadCell,
  "Repair": repairCell,
});

/** @param {import("./health.js").State} state */
export function badge({ level, label }) {
  return html("span", { class: `state ${level}` }, label);
}

/**
 * @param {Peer[]} peers
 * @param {import("./health.js").State[]} states by node index
 * @param {Map<string, Status[]>} histories by id, of the nodes that respond
 * @param {import("./api.js").Diagnosis["problems"]} problems
 */
export function renderNodes(peers, states, histories, problems) {
  const titles = ["Node", "State", ...COLUMNS.map(([title]) => title)];
  const rows = peers.map((peer, i) => {
    const statuses = histories.get(peer.id);
    const own = problems.filter(({ node }) => node === peer.id);
    const kinds = own.map(({ kind }) => kind);
    const about = statuses ? [statuses[0].version, peer.store].filter(Boolean).join(" · ") : "";
    const downtime = states[i].level === "bad" ? downtimeOf(peer) : "";
    const name = html("span", { class: `node ${hue(i)}` }, peer.id);
    return html("tr", {},
      html("th", { scope: "row" }, name, note([peer.addr, peer.zone].filter(Boolean).join(" · "))),
      html("td", {}, badge(withProblems(states[i], own)), note(downtime || about)),
      ...COLUMNS.map(([title, cell]) =>
        html("td", { "data-label": title }, ...(statuses ? cell(statuses, kinds) : []))));
  });
  update(byId("nodes"),
    html("thead", {}, html("tr", {}, ...titles.map((title) => html("th", {}, title)))),
    html("tbody", {}, ...rows));
}
