// keys.js - the Files view: shows a place, and offers the actions that the token allows.
import { explain } from "./api.js";
import { ask, askForName } from "./dialog.js";
import { button, byId, html, inputById, onSubmit } from "./dom.js";
import * as files from "./files.js";
import * as format from "./format.js";
import { Listing } from "./listing.js";
import { folderOf, placeOf, trailOf, TRASH, urlOf, usageUrlOf } from "./places.js";
import { replicasCell } from "./replicas.js";
import { Rows } from "./rows.js";
import { snapshotNote } from "./snapshots.js";
import { startUploads } from "./uploads.js";
import { showVersions } from "./versions.js";
import { underWay } from "./work.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {import("./listing.js").Item} Item
 * @typedef {import("./places.js").Place} Place
 */

// Requests may end after a sign-out has removed these from the document.
const [card, note, partial, progress, failure, listFailure, more, crumbs, deleteSelected] = [
  "keys-card", "keys-note", "keys-partial", "keys-progress", "keys-error", "list-error", "more",
  "crumbs", "delete-selected",
].map(byId);

// Carries the position across a reload. It names a folder, so it stays no longer than that.
const POSITION_ITEM = "kvfs-position";
const positionsBeforeReload = JSON.parse(sessionStorage.getItem(POSITION_ITEM) || "[]");
sessionStorage.removeItem(POSITION_ITEM);

/**
 * Says what a listing holds, or why it is empty.
 * @param {Listing} listing
 */
function describe({ place, items, cursor }) {
  const sought = format.key(place.prefix.slice(folderOf(place.prefix).length));
  const count = `${cursor ? "The first " : ""}${format.count(items.length, "item")}`;
  if (items.length > 0 || cursor) return sought ? `${count} beginning with "${sought}"` : count;
  return snapshotNote(place) || (sought
    ? `No name here begins with "${sought}". Find needs the exact beginning, in the same case.`
    : `No ${place.snapshot === TRASH ? "deleted " : ""}files here.`);
}

/**
 * Runs an action of the user, and shows its error. Resolves to true if it has succeeded.
 * @param {string} what completes "Cannot ..." @param {() => Promise<void>} action
 */
async function attempt(what, action) {
  failure.textContent = "";
  try {
    await action();
    return true;
  } catch (error) {
    failure.textContent = `Cannot ${what}: ${explain(error)}`;
    return false;
  }
}

/**
 * Publishes the height of an element that floats above the rows, as the CSS variable --ID.
 * @param {string} id
 */
function keepRowsClearOf(id) {
  const element = byId(id);
  new ResizeObserver(() => card.style.setProperty(`--${id}`, `${element.offsetHeight}px`))
    .observe(element);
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
    this.listing = new Listing({ prefix: this.root, snapshot: "" });
    this.generation = 0; // of the latest request; responses to earlier ones are dropped
    /** @type {Map<string, {count: number, top: number}>} by URL: how the user left each place */
    this.positions = new Map(positionsBeforeReload);
    this.rows = new Rows((item) => this.cellsOf(item), (count) => {
      deleteSelected.hidden = count === 0;
      deleteSelected.textContent = `Delete ${format.count(count, "item")}`;
    }, (items) => this.askToDelete(items));
  }

  get position() {
    return { count: this.listing.items.length, top: scrollY };
  }

  get place() {
    return this.listing.place;
  }

  get url() {
    return urlOf(this.place.prefix, this.place.snapshot);
  }

  start() {
    onSubmit("search", () => {
      const sought = format.bytesOfEditable(inputById("prefix").value);
      attempt(`find ${format.key(sought)}`, () => this.find(sought));
    });
    byId("snapshot").addEventListener("change", () => {
      location.hash = urlOf(this.place.prefix, inputById("snapshot").value);
    });
    document.addEventListener("click", ({ target }) => {
      const link = /** @type {Element} */ (target).closest("a");
      if (link && link.hash === this.url && !card.hidden) this.listAgain();
    });
    window.addEventListener("pagehide", () => {
      if (!card.isConnected || card.hidden || !placeOf(location.hash)) return;
      sessionStorage.setItem(POSITION_ITEM, JSON.stringify([[this.url, this.position]]));
    });
    byId("refresh").addEventListener("click", () => this.listAgain());
    more.addEventListener("click", () => this.showMore());
    deleteSelected.addEventListener("click", () => this.askToDelete(this.rows.selected()));
    byId("new-folder").addEventListener("click", () => this.askForFolder());
    startUploads(this.root, () => this.mayCreate() ? this.place.prefix : null,
      (keys) => this.refresh(keys));
    keepRowsClearOf("keys-head");
    keepRowsClearOf("uploads-card");
  }

  /**
   * Enters only a folder that exists, since any other would look like an empty one.
   * @param {Bytes} sought the beginning of a name, perhaps after a path
   */
  async find(sought) {
    const { place } = this;
    const [here, path] = [folderOf(place.prefix), folderOf(sought)];
    for (const spelling of format.spellings(path)) {
      if (path && !await files.hasFolder(here + spelling, place.snapshot)) continue;
      if (place !== this.place || card.hidden) return; // the user has moved on
      const prefix = here + spelling + sought.slice(path.length);
      if (prefix === place.prefix) this.listAgain();
      else location.hash = urlOf(prefix, place.snapshot);
      return;
    }
    throw new Error(`there is no folder ${format.key(path)} here`);
  }

  mayRestore() {
    return this.role !== "read-only" && this.place.prefix.startsWith(this.root);
  }

  mayWrite() {
    return this.mayRestore() && !this.place.snapshot;
  }

  /** False also for the results of a search, which are not a folder. */
  mayCreate() {
    const { prefix } = this.place;
    return card.isConnected && !card.hidden && this.mayWrite() && folderOf(prefix) === prefix;
  }

  /** Hides the view, and remembers the position in it. */
  leave() {
    if (card.hidden) return;
    this.positions.set(this.url, this.position);
    this.generation++;
    card.hidden = true;
  }

  /**
   * Shows a place, or the token's prefix if the place is above that.
   * @param {Place} place
   */
  async open({ prefix, snapshot }) {
    const previous = this.place.prefix;
    this.listing =
      new Listing({ prefix: this.root.startsWith(prefix) ? this.root : prefix, snapshot });
    history.replaceState(null, "", this.url);
    card.hidden = false;
    this.rows.show([]);
    partial.hidden = true;
    this.renderTools();
    if (!card.contains(document.activeElement)) crumbs.focus();

    const { count, top } = this.positions.get(this.url) || { count: 0, top: 0 };
    if (!await this.load(this.listing.extended(count || 1))) return;
    scrollTo(0, top);
    if (document.activeElement === crumbs) this.rows.focus(previous);
  }

  renderTools() {
    const { prefix, snapshot } = this.place;
    crumbs.replaceChildren(
      ...trailOf(prefix, this.root).map((step) => this.link(step.name, step.prefix)));
    const title = snapshot ? `Files in ${snapshot}` : "Files";
    byId("keys-title").textContent = snapshot === TRASH ? "Deleted files" : title;
    byId("date-title").textContent = snapshot === TRASH ? "Deleted" : "Modified";
    inputById("prefix").value = format.editable(prefix.slice(folderOf(prefix).length));
    byId("write-tools").hidden = byId("drop-hint").hidden = !this.mayCreate();
    byId("keys-usage").setAttribute("href", usageUrlOf(folderOf(prefix)));
    byId("keys-usage").hidden = Boolean(snapshot);
    byId("select-all-label").hidden = !this.mayWrite();
    failure.textContent = "";
    if (underWay.size === 0) progress.textContent = "";
    crumbs.scrollLeft = crumbs.scrollWidth; // a phone shows only the end of a long path
  }

  /**
   * Shows a listing once it has arrived. Resolves to false if it has failed or is outdated.
   * @param {Promise<Listing>} request
   */
  async load(request) {
    const generation = ++this.generation;
    note.textContent = "Loading…";
    listFailure.textContent = "";
    more.hidden = true; // it would extend the listing that is being replaced
    try {
      const listing = await request;
      if (generation !== this.generation) return false;
      this.listing = listing;
      this.rows.show(listing.items);
      note.textContent = describe(listing);
      partial.hidden = !listing.cursor;
      return true;
    } catch (error) {
      if (generation === this.generation) {
        const isStale = this.listing.items.length > 0;
        note.textContent = isStale ? `${describe(this.listing)}, as listed earlier` : "";
        listFailure.textContent = `Cannot list the files: ${explain(error)}`;
      }
      return false;
    } finally {
      if (generation === this.generation) more.hidden = !this.listing.cursor;
    }
  }

  async showMore() {
    const shown = new Set(this.listing.items);
    if (!await this.load(this.listing.extended(shown.size + 1))) return;
    const first = this.listing.items.find((item) => !shown.has(item));
    if (first) this.rows.focus(first.key);
  }

  /**
   * Lists the place again, at least as far as before.
   * @param {Bytes[]} created keys to load and highlight, if they are in this place
   */
  async refresh(created = []) {
    const last = created.filter((key) => key.startsWith(this.place.prefix)).sort().pop();
    await this.load(new Listing(this.place).extended(this.listing.items.length || 1, last));
    this.rows.highlight(new Set(created));
  }

  listAgain() {
    failure.textContent = "";
    return this.refresh();
  }

  /**
   * @param {Parameters<typeof askForName>[0]} question
   * @param {(name: Bytes) => Bytes} keyOf @param {(key: Bytes) => Promise<void>} action
   */
  async create(question, keyOf, action) {
    let [name, hasTried] = ["", false];
    await attempt(question.what, async () => {
      name = await askForName(question, (typed) => {
        hasTried = true;
        return action(keyOf(typed));
      });
    });
    if (!hasTried) return;
    await this.refresh(name ? [keyOf(name)] : []);
    if (name) this.rows.focus(keyOf(name));
  }

  askForFolder() {
    const { prefix } = this.place;
    const question = { title: "New folder", verb: "Create", what: "create the folder" };
    return this.create(question, (name) => `${prefix}${name}/`, async (folder) => {
      if (await files.createFolder(folder, this.root)) return;
      throw new Error(`${format.key(folder)} already exists`);
    });
  }

  /** @param {Bytes} key */
  askToRename(key) {
    const old = this.nameOf(key);
    const [title, what] = [`Rename ${format.key(old)}`, `rename ${format.key(key)}`];
    return this.create({ title, verb: "Rename", what, old }, (name) => folderOf(key) + name,
      (target) => files.renameFile(key, target));
  }

  /** @param {Bytes} key @param {string} id */
  async restore(key, id) {
    if (!await attempt(`restore ${format.key(key)}`, () => files.restoreFile(key, id))) return;
    await this.refresh();
    progress.textContent = `Restored ${format.key(key)}`;
  }

  /**
   * Stops at the first error.
   * @param {Item[]} items
   */
  async askToDelete(items) {
    const what = items.length > 1 ? format.count(items.length, "item") : format.key(items[0].key);
    const warning = html("p", {},
      items.every(({ file }) => file) ? "" : "A folder is deleted with everything in it. ",
      "This can be undone only while the trash keeps it.");
    const choice = await ask(`Delete ${what}?`, [warning], ["Cancel", "Delete"], "danger");
    if (choice !== "Delete") return;
    // The button goes away with the selection, whereas a row passes the focus on.
    if (document.activeElement === deleteSelected) {
      this.rows.focus(items[0].key, { preventScroll: true });
    }
    underWay.add(items);
    for (const { key, file } of items) {
      const name = format.key(key);
      const remove = () => file ? files.deleteFile(key) : files.deleteFolder(key, (nDeleted) => {
        progress.textContent = `Deleting ${name}: ${format.count(nDeleted, "key")}…`;
      });
      progress.textContent = `Deleting ${name}…`;
      if (!await attempt(`delete ${name}`, remove)) break;
    }
    underWay.delete(items);
    progress.textContent = "";
    await this.refresh();
  }

  /**
   * Strips the current folder, except from its own marker.
   * @param {Bytes} key
   */
  nameOf(key) {
    return key.slice(folderOf(this.place.prefix).length) || key;
  }

  /** @param {Bytes} name @param {Bytes} prefix */
  link(name, prefix) {
    const href = urlOf(prefix, this.place.snapshot);
    return html("a", { href }, html("bdi", {}, format.key(name)));
  }

  /** @param {Item} item */
  cellsOf(item) {
    const { key, file } = item;
    const name = format.key(this.nameOf(key));
    const mayChange = this.mayWrite() && files.fitsInPath(key);
    /** @param {string} label @param {() => unknown} run */
    const action = (label, run) => button(
      { class: `link ${label.toLowerCase()}`, "aria-label": `${label} ${name}` }, label, run);
    const select = html("td", { class: "select" }, mayChange
      ? html("input", { type: "checkbox", class: "box", "aria-label": `Select ${name}` })
      : "");
    const remove = mayChange ? action("Delete", () => this.askToDelete([item])) : "";
    if (!file) {
      return [select, html("th", { colspan: 4 }, this.link(this.nameOf(key), key)),
        html("td", { class: "actions" }, remove)];
    }
    const { id, time = file.mtime } = file;
    const mayRestore = this.mayRestore() && files.fitsInPath(key);
    const version = id ? { trash: id } : { snapshot: this.place.snapshot };
    return [
      select,
      html("th", { scope: "row" }, html("bdi", {}, name)),
      html("td", {}, file.size === undefined ? "damaged" : file.type || format.bytes(file.size)),
      html("td", {}, time ? format.date(time) : ""),
      replicasCell(key, this.nodeIds),
      html("td", { class: "actions" },
        action("Download", () =>
          attempt(`download ${format.key(key)}`, () => files.download(key, version))),
        action("Versions", () => showVersions(key, mayRestore ? () => this.refresh() : null)),
        id && mayRestore ? action("Restore", () => this.restore(key, id)) : "",
        mayChange && !key.endsWith("/") ? action("Rename", () => this.askToRename(key)) : "",
        remove),
    ];
  }
}
