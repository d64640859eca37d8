// snapshots.js - lists the snapshots and their schedule.
import { explain, get } from "./api.js";
import { byId, html, update } from "./dom.js";
import * as format from "./format.js";

/**
 * @typedef {{name: string, prefix?: string, prefix_base64?: string, taken?: string, keys?: number,
 *   bytes?: number}} Snapshot
 * @typedef {{snapshots: Snapshot[], schedule: Record<string, number>}} Catalog
 */

const POLL_MS = 3000;

/** @param {Snapshot} snapshot */
function row({ name, prefix, prefix_base64: base64, taken, keys, bytes }) {
  return html("tr", {},
    html("th", { scope: "row" },
      taken ? html("button", { class: "link", value: name }, name) : name),
    html("td", { "data-label": "Size" }, keys === undefined || bytes === undefined
      ? format.UNKNOWN
      : `${format.count(keys, "key")}, ${format.bytes(bytes)}`),
    html("td", { "data-label": "Taken" }, taken ? format.date(taken) : "being created"),
    html("td", { "data-label": "Prefix" },
      html("bdi", {}, format.key(format.bytesOfField(prefix, base64)) || "all keys")));
}

/** @param {Catalog} catalog */
function render({ snapshots, schedule }) {
  const tiers = Object.entries(schedule).map(([tier, n]) => `${n} ${tier}`);
  byId("snapshots-card").hidden = snapshots.length + tiers.length === 0;
  update(byId("schedule"), tiers.length > 0 ? `keeps ${tiers.join(", ")}` : "no schedule");
  update(byId("snapshots"), ...snapshots.reverse().map(row));
}

async function poll() {
  if (!document.getElementById("snapshots")) return; // signed out
  try {
    render(await get("snapshots"));
  } catch (error) {
    const note = document.getElementById("schedule");
    if (note) update(note, `may be out of date: ${explain(error)}`);
  }
  setTimeout(poll, POLL_MS);
}

/** @param {(name: string) => void} browse called when a snapshot is chosen */
export function startSnapshots(browse) {
  byId("snapshots").addEventListener("click", ({ target }) => {
    if (target instanceof HTMLButtonElement) browse(target.value);
  });
  poll();
}
