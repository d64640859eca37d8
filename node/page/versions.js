// versions.js - a dialog with a file's versions in the snapshots.
import { explain, get } from "./api.js";
import { ask } from "./dialog.js";
import { button, html } from "./dom.js";
import { download, stat } from "./files.js";
import * as format from "./format.js";

/** @typedef {import("./format.js").Bytes} Bytes */
/** @typedef {import("./snapshots.js").Snapshot} Snapshot */

/**
 * Resolves to the complete snapshots whose prefix covers the key, newest first.
 * @param {Bytes} key
 */
async function snapshotsOf(key) {
  /** @type {{snapshots: Snapshot[]}} */
  const { snapshots } = await get("snapshots");
  return snapshots.reverse().filter(({ taken, prefix, prefix_base64: base64 }) =>
    taken && key.startsWith(format.bytesOfField(prefix, base64)));
}

/** @param {Snapshot} snapshot @param {import("./files.js").Entry} entry @param {() => void} save */
function row({ name, taken }, { size, mtime }, save) {
  const label = name || "Current version";
  return html("tr", {},
    html("th", { scope: "row" }, label,
      taken ? html("small", {}, `Taken ${format.date(taken)}`) : ""),
    html("td", { "data-label": "Size" }, size === undefined ? "damaged" : format.bytes(size)),
    html("td", { "data-label": "Modified" }, mtime ? format.date(mtime) : ""),
    html("td", { class: "actions" },
      button({ class: "link", "aria-label": `Download ${label}` }, "Download", save)));
}

/** @param {Bytes} key */
export async function showVersions(key) {
  const rows = html("tbody", {});
  const note = html("p", { class: "muted", role: "status" }, "Loading…");
  const head = html("tr", {}, html("th", {}, "Snapshot"), html("th", { class: "size" }, "Size"),
    html("th", {}, "Modified"), html("th", { class: "actions", "aria-label": "Actions" }));
  /** @param {unknown} error */
  const fail = (error) => note.replaceChildren(html("span", { class: "error" }, explain(error)));

  ask(`Versions of ${format.key(key)}`,
    [html("table", {}, html("thead", {}, head), rows), note], ["Close"]);
  try {
    let nSnapshots = 0;
    for (const snapshot of [{ name: "" }, ...await snapshotsOf(key)]) {
      if (!rows.isConnected) return; // the dialog is closed
      const entry = await stat(key, snapshot.name);
      if (!entry) continue;
      rows.append(row(snapshot, entry, () => download(key, snapshot.name).catch(fail)));
      if (snapshot.name) nSnapshots++;
    }
    note.replaceChildren(`This file is in ${format.count(nSnapshots, "snapshot")}.`);
  } catch (error) {
    fail(error);
  }
}
