// keys.js - browses keys by prefix, with their replicas.
import { explain, get } from "./api.js";
import { byId, html, hue, inputById, onSubmit } from "./dom.js";
import * as format from "./format.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {{key?: string, key_base64?: string, size?: number, mtime?: string}} Entry
 * @typedef {{keys: Entry[], prefixes?: string[], prefixes_base64?: string[],
 *   cursor: string | null}} Listing
 */

const PAGE_SIZE = 50;

export class KeyBrowser {
  /**
   * @param {string[]} nodeIds by node index
   * @param {{prefix?: string, prefix_base64?: string}} scope what the token may list
   */
  constructor(nodeIds, { prefix = "", prefix_base64: base64 }) {
    this.nodeIds = nodeIds;
    this.root = base64 ? atob(base64) : format.bytesOf(prefix);
    this.prefix = this.root;
    this.snapshot = ""; // the name of the one that is shown; "": the present
    this.cursor = "";
    this.generation = 0; // of the latest request; responses to earlier ones are dropped
  }

  start() {
    onSubmit("search", () => this.open(format.bytesOf(inputById("prefix").value) || this.root));
    byId("more").addEventListener("click", () => this.loadPage());
    byId("present").addEventListener("click", () => this.showSnapshot(""));
    this.open(this.root);
  }

  /**
   * Stays in the current directory.
   * @param {string} name
   */
  showSnapshot(name) {
    this.snapshot = name;
    byId("keys-title").textContent = name ? `Keys in ${name}` : "Keys";
    byId("present").hidden = !name;
    this.open(this.prefix);
    byId("crumbs").focus();
  }

  /** @param {Bytes} prefix */
  open(prefix) {
    this.prefix = prefix;
    this.cursor = "";
    const crumbs = [this.link(this.root || "All", this.root)];
    let path = prefix.startsWith(this.root) ? this.root : "";
    for (const name of prefix.slice(path.length).match(/[^/]*\/|[^/]+/g) || []) {
      path += name;
      crumbs.push(this.link(name, path));
    }
    byId("crumbs").replaceChildren(...crumbs);
    byId("keys").replaceChildren();
    byId("more").hidden = true;
    this.loadPage();
  }

  async loadPage() {
    const generation = ++this.generation;
    const query = `prefix=${format.percentEncode(this.prefix)}&delimiter=/&limit=${PAGE_SIZE}` +
      (this.snapshot && `&snapshot=${this.snapshot}`);
    byId("keys-note").textContent = "Loading…";
    try {
      const listing = await get(`kv?${query}${this.cursor && `&cursor=${this.cursor}`}`);
      if (generation === this.generation) this.append(listing);
    } catch (error) {
      if (generation === this.generation) {
        byId("keys-note").textContent = `Cannot list the keys: ${explain(error)}`;
      }
    }
  }

  /** @param {Listing} listing */
  append({ keys, prefixes = [], prefixes_base64: base64 = [], cursor }) {
    const folders = [...prefixes.map(format.bytesOf), ...base64.map((text) => atob(text))];
    byId("keys").append(
      ...folders.map((folder) =>
        html("tr", {}, html("th", { colspan: 4 }, this.link(this.nameOf(folder), folder)))),
      ...keys.map((entry) => this.row(entry)));
    this.cursor = cursor || "";
    byId("more").hidden = !cursor;
    byId("keys-note").textContent = cursor || byId("keys").hasChildNodes() ? "" : "No keys here.";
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
    const button = html("button", { class: "link" }, html("bdi", {}, format.key(name)));
    button.addEventListener("click", () => {
      inputById("prefix").value = "";
      this.open(prefix);
      byId("crumbs").focus(); // the button is gone
    });
    return button;
  }

  /** @param {Entry} entry */
  row({ key: text = "", key_base64: base64, size, mtime }) {
    const key = base64 ? atob(base64) : format.bytesOf(text);
    const replicas = html("td", {});
    this.replicasOf(key).then(
      (content) => replicas.append(...content),
      (error) => replicas.append(explain(error)));
    return html("tr", {},
      html("th", { scope: "row" }, html("bdi", {}, format.key(this.nameOf(key)))),
      html("td", {}, size === undefined ? "corrupt" : format.bytes(size)),
      html("td", {}, mtime ? format.date(mtime) : ""),
      replicas);
  }

  /** @param {Bytes} key */
  async replicasOf(key) {
    if (key === "." || key === "..") return [format.UNKNOWN]; // browsers resolve even %2E%2E
    /** @type {{replicas: {id: string}[]}} */
    const { replicas } = await get(`replicas/${format.percentEncode(key)}`);
    return replicas.map(({ id }) =>
      html("span", { class: `node ${hue(this.nodeIds.indexOf(id))}` }, id));
  }
}
