// keys.js - browses keys by prefix, and offers the actions that the token allows.
import { explain, get } from "./api.js";
import { ask } from "./dialog.js";
import { button, byId, html, hue, inputById, onSubmit } from "./dom.js";
import * as files from "./files.js";
import * as format from "./format.js";
import { startUploads } from "./uploads.js";
import { showVersions } from "./versions.js";

/** @typedef {import("./format.js").Bytes} Bytes */

const PAGE_SIZE = 50;

// Requests may end after a sign-out has removed these from the document.
const [rows, note, failure, more, crumbs] =
  ["keys", "keys-note", "keys-error", "more", "crumbs"].map(byId);

/**
 * Runs an action of the user, and shows its error.
 * @param {string} what completes "Cannot ..." @param {() => Promise<void>} action
 */
async function attempt(what, action) {
  failure.textContent = "";
  try {
    await action();
  } catch (error) {
    failure.textContent = `Cannot ${what}: ${explain(error)}`;
    failure.scrollIntoView({ block: "nearest" });
  }
}

export class KeyBrowser {
  /**
   * @param {string[]} nodeIds by node index
   * @param {{role: string, prefix?: string, prefix_base64?: string}} scope the token's
   */
  constructor(nodeIds, { role, prefix, prefix_base64: base64 }) {
    this.nodeIds = nodeIds;
    this.role = role;
    this.root = format.bytesOfField(prefix, base64);
    this.prefix = this.root;
    this.snapshot = ""; // the name of the one that is shown; "": the present
    this.cursor = "";
    this.generation = 0; // of the latest request; responses to earlier ones are dropped
  }

  start() {
    onSubmit("search", () => this.open(format.bytesOf(inputById("prefix").value) || this.root));
    more.addEventListener("click", () => this.loadPage());
    byId("present").addEventListener("click", () => this.showSnapshot(""));
    byId("new-folder").addEventListener("click", () => this.askForFolder());
    startUploads(() => this.mayCreate() ? this.prefix : null, (folder) => {
      if (this.prefix.startsWith(folder)) this.reload();
    });
    this.open(this.root);
  }

  mayWrite() {
    return this.role !== "read-only" && !this.snapshot && this.prefix.startsWith(this.root);
  }

  /** False also for the results of a search, which are not a folder. */
  mayCreate() {
    return this.mayWrite() && (this.prefix === "" || this.prefix.endsWith("/"));
  }

  /**
   * Stays in the current directory.
   * @param {string} name
   */
  showSnapshot(name) {
    this.snapshot = name;
    byId("keys-title").textContent = name ? `Files in ${name}` : "Files";
    byId("present").hidden = !name;
    this.open(this.prefix);
    crumbs.focus();
  }

  /** @param {Bytes} prefix */
  open(prefix) {
    this.prefix = prefix;
    const links = [this.link(this.root || "All", this.root)];
    let path = prefix.startsWith(this.root) ? this.root : "";
    for (const name of prefix.slice(path.length).match(/[^/]*\/|[^/]+/g) || []) {
      path += name;
      links.push(this.link(name, path));
    }
    crumbs.replaceChildren(...links);
    byId("write-tools").hidden = byId("drop-hint").hidden = !this.mayCreate();
    failure.textContent = "";
    rows.replaceChildren();
    this.reload();
  }

  reload() {
    this.cursor = "";
    more.hidden = true;
    this.loadPage();
  }

  async loadPage() {
    const generation = ++this.generation;
    const { prefix, snapshot, cursor } = this;
    note.textContent = "Loading…";
    try {
      const listing =
        await files.list({ prefix, snapshot, cursor, delimiter: "/", limit: String(PAGE_SIZE) });
      if (generation !== this.generation) return;
      if (!cursor) rows.replaceChildren();
      this.append(listing);
    } catch (error) {
      if (generation === this.generation) {
        note.textContent = `Cannot list the files: ${explain(error)}`;
      }
    }
  }

  /** @param {files.Listing} listing */
  append({ keys, prefixes = [], prefixes_base64: base64 = [], cursor }) {
    const folders = [...prefixes.map(format.bytesOf), ...base64.map((text) => atob(text))];
    // The folder's own marker is shown only if it has a value.
    const entries = keys.filter((entry) => entry.size !== 0 || !files.keyOf(entry).endsWith("/"));
    rows.append(
      ...folders.map((folder) => this.folderRow(folder)),
      ...entries.map((entry) => this.fileRow(entry)));
    this.cursor = cursor || "";
    more.hidden = !cursor;
    note.textContent = cursor || rows.hasChildNodes() ? "" : "No files here.";
  }

  /**
   * Strips the current directory, except from its own marker.
   * @param {Bytes} key
   */
  nameOf(key) {
    return key.slice(this.prefix.lastIndexOf("/") + 1) || key;
  }

  /** @param {Bytes} name @param {Bytes} prefix */
  link(name, prefix) {
    return button({ class: "link" }, html("bdi", {}, format.key(name)), () => {
      inputById("prefix").value = "";
      this.open(prefix);
      crumbs.focus(); // the button is gone
    });
  }

  /** @param {string} label @param {Bytes} key @param {() => unknown} action */
  action(label, key, action) {
    const description = `${label} ${format.key(this.nameOf(key))}`;
    return button({ class: `link ${label.toLowerCase()}`, "aria-label": description },
      label, action);
  }

  /** @param {Bytes} key @param {string} warning @param {() => Promise<void>} remove */
  deleteAction(key, warning, remove) {
    if (!this.mayWrite() || !files.fitsInPath(key)) return "";
    const name = format.key(key);
    return this.action("Delete", key, async () => {
      const content = [html("p", {}, warning)];
      if (await ask(`Delete ${name}?`, content, ["Cancel", "Delete"], "danger") === "Delete") {
        await attempt(`delete ${name}`, remove);
        this.reload();
      }
    });
  }

  async askForFolder() {
    const field = /** @type {HTMLInputElement} */ (html("input", {
      "aria-label": "Name", placeholder: "Name", required: "", autocomplete: "off",
      pattern: String.raw`(?!\.\.?$)[^\/]+`, title: "A name without slashes, other than . and ..",
    }));
    if (await ask("New folder", [field], ["Cancel", "Create"], "primary") === "Create") {
      const folder = `${this.prefix}${format.bytesOf(field.value)}/`;
      await attempt("create the folder", () => files.createFolder(folder));
      this.reload();
    }
  }

  /** @param {Bytes} folder */
  folderRow(folder) {
    const remove = () => files.deleteFolder(folder, (nDeleted) => {
      note.textContent = `Deleted ${format.count(nDeleted, "key")}…`;
    });
    return html("tr", {},
      html("th", { colspan: 4 }, this.link(this.nameOf(folder), folder)),
      html("td", { class: "actions" }, this.deleteAction(folder,
        "This deletes the folder and everything in it, and cannot be undone.", remove)));
  }

  /** @param {files.Entry} entry */
  fileRow(entry) {
    const [key, { size, mtime }] = [files.keyOf(entry), entry];
    const replicas = html("td", {});
    this.replicasOf(key).then(
      (content) => replicas.append(...content),
      (error) => replicas.append(explain(error)));
    return html("tr", {},
      html("th", { scope: "row" }, html("bdi", {}, format.key(this.nameOf(key)))),
      html("td", {}, size === undefined ? "corrupt" : format.bytes(size)),
      html("td", {}, mtime ? format.date(mtime) : ""),
      replicas,
      html("td", { class: "actions" },
        this.action("Download", key, () =>
          attempt(`download ${format.key(key)}`, () => files.download(key, this.snapshot))),
        this.action("Versions", key, () => showVersions(key)),
        this.deleteAction(key, "This cannot be undone.", () => files.deleteFile(key))));
  }

  /** @param {Bytes} key */
  async replicasOf(key) {
    if (!files.fitsInPath(key)) return [format.UNKNOWN];
    /** @type {{replicas: {id: string}[]}} */
    const { replicas } = await get(`replicas/${format.percentEncode(key)}`);
    return replicas.map(({ id }) =>
      html("span", { class: `node ${hue(this.nodeIds.indexOf(id))}` }, id));
  }
}
