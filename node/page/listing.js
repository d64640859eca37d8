// listing.js - the entries of one place, as far as they have been loaded.
import { keyOf, list, listTrash } from "./files.js";
import * as format from "./format.js";
import { folderOf, TRASH } from "./places.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {{key: Bytes, file?: import("./files.js").Entry}} Item a folder has no `file`
 */

const PAGE_SIZE = 500;
const SEEK_MAX = 5000; // no more entries than this are loaded just to show a new one

export class Listing {
  /** @param {import("./places.js").Place} place */
  constructor(place) {
    this.place = place;
    /** @type {Item[]} folders first, then by name */
    this.items = [];
    /** @type {string | null} of the next page; null after the last */
    this.cursor = "";
    const folder = folderOf(place.prefix);
    /** Those left to list, one for each spelling of a search. The cursor is of the first. */
    this.prefixes =
      format.spellings(place.prefix.slice(folder.length)).map((name) => folder + name);
  }

  /**
   * Resolves to a longer listing, with `count` items and the key `wanted` if the place has them.
   * @param {number} count @param {Bytes} wanted
   * @returns {Promise<Listing>}
   */
  async extended(count, wanted = "") {
    if (this.cursor === null) return this;
    const { snapshot } = this.place;
    const params = { prefix: this.prefixes[0], cursor: this.cursor, limit: String(PAGE_SIZE) };
    const { keys, prefixes = [], prefixes_base64: base64 = [], cursor } =
      await (snapshot === TRASH
        ? listTrash(params)
        : list({ ...params, snapshot, delimiter: "/" }));
    const folders = [...prefixes.map(format.bytesOf), ...base64.map((text) => atob(text))];
    // The folder's own marker is shown only if it has a value.
    const files = keys.filter((file) => file.size !== 0 || !keyOf(file).endsWith("/"));

    const next = new Listing(this.place);
    next.prefixes = this.prefixes.slice(cursor ? 0 : 1);
    next.cursor = cursor || (next.prefixes.length > 0 ? "" : null);
    next.items = this.items
      .concat(folders.map((key) => ({ key })), files.map((file) => ({ key: keyOf(file), file })))
      .sort((a, b) => Number(!b.file) - Number(!a.file) || (a.key < b.key ? -1 : 1));
    const seeks = next.items.length < SEEK_MAX && next.items.every(({ key }) => key < wanted);
    const goesOn = next.items.length < count || seeks || next.cursor === "";
    return goesOn ? next.extended(count, wanted) : next;
  }
}
