// versions.js - a dialog with a file's versions in the trash and the snapshots.
import { explain, get, hasStatus } from "./api.js";
import { ask } from "./dialog.js";
import { button, html } from "./dom.js";
import { download, keptVersions, restoreFile, stat } from "./files.js";
import * as format from "./format.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {import("./files.js").Entry} Entry
 * @typedef {import("./snapshots.js").Snapshot} Snapshot
 */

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

/**
 * @param {string} label @param {string} detail @param {Entry} entry
 * @param {[string, () => unknown][]} actions
 */
function row(label, detail, { size, mtime }, actions) {
  return html("tr", {},
    html("th", { scope: "row" }, label, detail ? html("small", {}, detail) : ""),
    html("td", { "data-label": "Size" }, size === undefined ? "damaged" : format.bytes(size)),
    html("td", { "data-label": "Modified" }, mtime ? format.date(mtime) : ""),
    html("td", { class: "actions" }, ...actions.map(([verb, run]) =>
      button({ class: "link", "aria-label": `${verb} ${label}` }, verb, run))));
}

class VersionsDialog {
  /** @param {Bytes} key @param {(() => unknown) | null} onRestored null: the token only reads */
  constructor(key, onRestored) {
    this.key = key;
    this.onRestored = onRestored;
    this.tables = [html("tbody", {}), html("tbody", {}), html("tbody", {})];
    this.note = html("p", { class: "muted", role: "status" });
    this.more = /** @type {HTMLElement} */ (
      button({ hidden: "" }, "Show more", () => this.run(() => this.addKept())));
    /** @type {Entry | undefined} */
    this.current = undefined;
    /** @type {string | null} of the trash's next page */
    this.cursor = "";
    this.isBusy = false;
  }

  open() {
    const head = html("tr", {}, html("th", {}, "Version"), html("th", { class: "size" }, "Size"),
      html("th", {}, "Modified"), html("th", { class: "actions", "aria-label": "Actions" }));
    const table = html("table", {}, html("thead", {}, head), ...this.tables);
    ask(`Versions of ${format.key(this.key)}`, [table, this.more, this.note], ["Close"]);
    return this.run(() => this.load());
  }

  /** @param {unknown} error */
  fail(error) {
    this.note.replaceChildren(html("span", { class: "error" }, explain(error)));
  }

  /** @param {() => Promise<void>} change of the rows, of which one runs at a time */
  async run(change) {
    if (this.isBusy) return;
    const [, kept, saved] = this.tables;
    this.isBusy = true;
    this.note.replaceChildren("Loading…");
    try {
      await change();
      const nKept = format.count(kept.childElementCount, "earlier version");
      const nSaved = format.count(saved.childElementCount, "snapshot");
      this.note.replaceChildren(
        `The trash has ${this.cursor ? "more than " : ""}${nKept}. This file is in ${nSaved}.`);
    } catch (error) {
      this.fail(error);
    }
    this.isBusy = false;
  }

  /** @param {{snapshot?: string, trash?: string}} version @returns {[string, () => unknown]} */
  downloading(version) {
    return ["Download", () => download(this.key, version).catch((error) => this.fail(error))];
  }

  async load() {
    const [present, , saved] = this.tables;
    this.current = await stat(this.key);
    this.cursor = "";
    for (const table of this.tables) table.replaceChildren();
    if (this.current) {
      present.append(row("Current version", "", this.current, [this.downloading({})]));
    }
    await this.addKept();
    for (const { name, taken = "" } of await snapshotsOf(this.key)) {
      if (!saved.isConnected) return; // the dialog is closed
      const entry = await stat(this.key, name);
      if (!entry) continue;
      saved.append(
        row(name, `Taken ${format.date(taken)}`, entry, [this.downloading({ snapshot: name })]));
    }
  }

  async addKept() {
    const kept = this.tables[1];
    const { keys, cursor } = await keptVersions(this.key, this.cursor || "").catch((error) =>
      hasStatus(error, 409) ? { keys: [], cursor: null } : Promise.reject(error)); // no trash yet
    for (const entry of keys) {
      const { id = "", action = "", time = "" } = entry;
      const actions = [this.downloading({ trash: id })];
      if (this.onRestored) actions.push(["Restore", () => this.run(() => this.restore(id))]);
      kept.append(row(`Earlier version ${kept.childElementCount + 1}`,
        `${format.sentence(action)} ${format.date(time)}`, entry, actions));
    }
    this.cursor = cursor;
    this.more.hidden = !cursor;
  }

  /**
   * The current version goes to the trash, so this needs no question.
   * @param {string} id
   */
  async restore(id) {
    await restoreFile(this.key, id, this.current);
    if (this.onRestored) this.onRestored();
    await this.load();
  }
}

/** @param {Bytes} key @param {(() => unknown) | null} onRestored null: offers no restore */
export const showVersions = (key, onRestored) => new VersionsDialog(key, onRestored).open();
