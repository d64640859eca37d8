// places.js - the URLs of the Files view: #files/PREFIX, and that with ?snapshot=NAME or ?deleted.
//
// A fragment works below any proxy's prefix, and browsers do not resolve ".." in it.
import * as format from "./format.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {object} Place
 * @property {Bytes} prefix a folder, and in a search also the beginning of a name
 * @property {string} snapshot "": the present; or TRASH
 */

/** Stands for the deleted files. No snapshot has such a name. */
export const TRASH = "/deleted";

/** @param {Bytes} prefix */
export function urlOf(prefix, snapshot = "") {
  const path = format.percentEncode(prefix).replace(/%2f/g, "/").replace(/%2e/g, ".");
  if (snapshot === TRASH) return `#files/${path}?deleted`;
  return `#files/${path}${snapshot && `?snapshot=${format.percentEncode(snapshot)}`}`;
}

/** @param {string} fragment @returns {Place | null} null for any other view */
export function placeOf(fragment) {
  const match = /^#files(?:\/(.*?))?(?:\?snapshot=([^?]*)|(\?deleted))?$/.exec(fragment);
  if (!match) return null;
  const [prefix, snapshot] = [match[1] || "", match[2] || ""].map(format.percentDecode);
  return { prefix, snapshot: match[3] ? TRASH : snapshot };
}

/** @param {Bytes} prefix */
export const folderOf = (prefix) => prefix.slice(0, prefix.lastIndexOf("/") + 1);
