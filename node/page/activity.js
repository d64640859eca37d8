// activity.js - shows an admin the clients.
import { get } from "./api.js";
import { pollCard } from "./cards.js";
import { byId, html, update } from "./dom.js";
import * as format from "./format.js";

/**
 * @typedef {{client: string?, kind: string, address: string?, token: string?,
 *   version: string?}} Actor
 * @typedef {Actor & {present: boolean, connected_s: number, idle_s: number}} Client
 * @typedef {{nodes: {id: string, activity: {clients: Client[]}?}[]}} Overview
 */

const POLL_MS = 5000;

/** @param {string?} text which a client has chosen */
export const claimed = (text) => html("bdi", {}, text ? format.printable(text) : format.UNKNOWN);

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

/** @param {Overview} overview */
function render({ nodes }) {
  const missing = nodes.filter(({ activity }) => !activity).map(({ id }) => id);
  update(byId("clients-note"), missing.length > 0 ? `without ${missing.join(", ")}` : "");
  update(byId("clients"), ...clientsOf(nodes).map(clientRow));
  byId("clients-card").hidden = false;
}

export function pollActivity() {
  pollCard("clients", POLL_MS, async () => {
    if (!byId("status-view").hidden) render(await get("activity/overview"));
  });
}
