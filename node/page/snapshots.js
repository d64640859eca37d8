// snapshots.js - lists the snapshots and their schedule, and offers them in the Files view.
import { get } from "./api.js";
import { hasFailed, pollCard } from "./cards.js";
import { byId, html, inputById, update } from "./dom.js";
import * as format from "./format.js";
import { placeOf, TRASH, urlOf } from "./places.js";

/**
 * @typedef {{name: string, prefix?: string, prefix_base64?: string, taken?: string, keys?: number,
 *   bytes?: number}} Snapshot
 * @typedef {{snapshots: Snapshot[], schedule: Record<string, number>}} Catalog
 */

const POLL_MS = 3000;

/** @type {Snapshot[]} the complete ones, newest first */
let complete = [];

/** @param {Snapshot} snapshot */
const prefixOf = (snapshot) => format.bytesOfField(snapshot.prefix, snapshot.prefix_base64);

/** @param {Snapshot} snapshot @param {format.Bytes} prefix */
const overlaps = (snapshot, prefix) =>
  prefix.startsWith(prefixOf(snapshot)) || prefixOf(snapshot).startsWith(prefix);

/**
 * Returns a sentence if the place lies outside its snapshot, or else "".
 * @param {import("./places.js").Place} place
 */
export function snapshotNote({ prefix, snapshot }) {
  const found = complete.find(({ name }) => name === snapshot);
  return found && !overlaps(found, prefix)
    ? `The snapshot ${snapshot} covers only ${format.key(prefixOf(found))}`
    : "";
}

/** @param {Snapshot} snapshot */
function row({ name, prefix, prefix_base64: base64, taken, keys, bytes }) {
  return html("tr", {},
    html("th", { scope: "row" },
      taken ? html("a", { href: urlOf("", name) }, name) : name),
    html("td", { "data-label": "Size" }, keys === undefined || bytes === undefined
      ? format.UNKNOWN
      : `${format.count(keys, "key")}, ${format.bytes(bytes)}`),
    html("td", { "data-label": "Taken" }, taken ? format.date(taken) : "being created"),
    html("td", { "data-label": "Prefix" },
      html("bdi", {}, format.key(format.bytesOfField(prefix, base64)) || "all keys")));
}

export function renderSnapshotChoice() {
  const { prefix, snapshot } = placeOf(location.hash) || { prefix: "", snapshot: "" };
  const names = complete.filter((each) => overlaps(each, prefix)).map(({ name }) => name);
  const choices = [...new Set(["", TRASH, ...names, snapshot])]; // the URL may name any
  const menu = inputById("snapshot");
  update(menu, ...choices.map((value) =>
    html("option", { value }, value === TRASH ? "Deleted files" : value || "Current")),
  ...hasFailed("snapshots") ? [html("option", { disabled: "" }, "Cannot list the snapshots")] : []);
  if (menu.value !== snapshot) menu.value = snapshot;
}

/** @param {Catalog} catalog */
function render({ snapshots, schedule }) {
  const tiers = Object.entries(schedule).map(([tier, n]) => `${n} ${tier}`);
  byId("snapshots-card").hidden = snapshots.length + tiers.length === 0;
  update(byId("schedule"), tiers.length > 0 ? `keeps ${tiers.join(", ")}` : "no schedule");
  update(byId("snapshots"), ...snapshots.reverse().map(row));
  complete = snapshots.filter(({ taken }) => taken);
}

export function pollSnapshots() {
  pollCard("snapshots", POLL_MS, () => get("snapshots").then(render), renderSnapshotChoice);
}
