// move.js - the progress of a change of the ring.
import { byId, html, hue, update } from "./dom.js";
import * as format from "./format.js";

/** @typedef {import("./api.js").Status} Status */

/** @type {Record<string, string>} */
const PHASES = {
  joining: "New nodes announce themselves.",
  moving: "Nodes copy their new keys. Reads and writes use both rings.",
  cleanup: "Nodes erase the keys that are no longer theirs.",
};

/** @param {string} phase @param {import("./api.js").Peer} peer */
function work(phase, { alive, membership, recovering, phase_done: done, progress }) {
  if (!alive) return "Down";
  if (phase === "joining") return recovering ? "Starting" : "Ready";
  if (phase === "moving" && membership === "leaving") return "Serving its old keys";
  if (done || !progress) return done ? "Done" : "Starting";
  const keys = format.count(progress.keys_done, "key");
  if (phase === "cleanup") return `Erased ${keys}`;
  return `Copied ${keys}, ${format.bytes(progress.bytes_done)}`;
}

/** @param {Status[] | undefined} statuses of one node, newest first */
function obstacle(statuses) {
  const { move_waits_for: cause = "" } = statuses && statuses[0].repair || {};
  return html("small", { class: "error" }, cause && `Waiting: ${format.printable(cause)}`);
}

/** @param {Status} status @param {Map<string, Status[]>} histories by node */
export function renderMove({ phase = "stable", aborted, nodes }, histories) {
  byId("move").hidden = phase === "stable";
  if (phase === "stable") return;
  update(byId("move-phase"), `${aborted ? "Aborted. " : ""}${PHASES[phase]}`);
  update(byId("move-nodes"), ...nodes.map((peer, i) => html("li", {},
    html("span", { class: `node ${hue(i)}` }, peer.id),
    html("span", { class: "muted" }, peer.membership === "active" ? "" : ` ${peer.membership}`),
    html("div", {}, work(phase, peer)),
    obstacle(histories.get(peer.id)))));
}
