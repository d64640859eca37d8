// activity.js - shows an admin the clients, and who has deleted keys.
import { explain, get } from "./api.js";
import { byId, html, update } from "./dom.js";
import * as format from "./format.js";

/**
 * @typedef {{client: string?, kind: string, address: string?, token: string?,
 *   version: string?}} Actor
 * @typedef {Actor & {present: boolean, connected_s: number, idle_s: number}} Client
 * @typedef {Actor & {time: string, action: string, uid: number?, pid: number?, path?: string,
 *   path_base64?: string, keys: number, doubtful_keys: number}} Run
 * @typedef {{runs: Run[], logs_begin: string?, lost_entries: number,
 *   nodes: {id: string, activity: {clients: Client[]}?}[]}} Overview
 */

const POLL_MS = 5000;

/** @param {string?} text which a client has chosen */
const claimed = (text) => html("bdi", {}, text ? format.printable(text) : format.UNKNOWN);

/** @param {Overview["nodes"]} nodes @returns {Client[]} each client once, by name */
function clientsOf(nodes) {
  /** @type {Map<string, Client>} */
  const clients = new Map();
  for (const seen of nodes.flatMap(({ activity }) => activity ? activity.clients : [])) {
    if (!seen.present || seen.kind === "node") continue;
    const id = JSON.stringify([seen.client, seen.kind, seen.token, seen.version]);
    const { connected_s: connected, idle_s: idle } = clients.get(id) || seen;
    clients.set(id, {
      ...seen,
      connected_s: Math.max(connected, seen.connected_s),
      idle_s: Math.min(idle, seen.idle_s),
    });
  }
  return [...clients.keys()].sort().map((id) => /** @type {Client} */ (clients.get(id)));
}

/** @param {Client} client */
function clientRow({ client, address, token, version, connected_s: connected, idle_s: idle }) {
  return html("tr", {},
    html("th", { scope: "row" }, claimed(client), html("small", {}, claimed(address))),
    html("td", { "data-label": "Token" }, claimed(token)),
    html("td", { "data-label": "Version" }, claimed(version)),
    html("td", { "data-label": "Connected" }, format.duration(connected),
      html("small", {}, `idle for ${format.duration(idle)}`)));
}

/** @param {Run} run */
function runRow(run) {
  const path = format.key(format.bytesOfField(run.path, run.path_base64));
  const user = run.uid === null ? "" : `uid ${run.uid}, `;
  return html("tr", {},
    html("th", { scope: "row" }, claimed(run.client),
      html("small", {}, run.pid === null ? "" : `${user}pid ${run.pid}`)),
    html("td", { "data-label": "Token" }, claimed(run.token)),
    html("td", { "data-label": "Time" }, format.date(run.time)),
    html("td", { "data-label": "What" },
      `${format.sentence(run.action)} ${format.count(run.keys, "key")}`,
      run.doubtful_keys > 0 ? " (unconfirmed)" : "",
      html("small", {}, html("bdi", {}, path))));
}

/** @param {Overview} overview */
function render({ runs, nodes, logs_begin: begin, lost_entries: lost }) {
  const missing = nodes.filter(({ activity }) => !activity).map(({ id }) => id);
  const gap = missing.length > 0 && `without ${missing.join(", ")}`;
  const reach = begin ? `last day; the logs begin ${format.date(begin)}` : "not logged";
  update(byId("clients-note"), gap || "");
  update(byId("clients"), ...clientsOf(nodes).map(clientRow));
  const notes = [reach, gap, lost > 0 && "incomplete"];
  update(byId("deletions-note"), notes.filter(Boolean).join(" · "));
  update(byId("deletions"), ...runs.map(runRow));
  byId("clients-card").hidden = byId("deletions-card").hidden = false;
}

export async function pollActivity() {
  if (!document.getElementById("clients")) return; // signed out
  try {
    if (!byId("status-view").hidden) render(await get("activity/overview"));
  } catch (error) {
    for (const id of ["clients-note", "deletions-note"]) {
      const note = document.getElementById(id);
      if (note) update(note, `may be out of date: ${explain(error)}`);
    }
  }
  setTimeout(pollActivity, POLL_MS);
}
