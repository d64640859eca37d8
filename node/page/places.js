// places.js - the URLs of folders: #usage/PREFIX, and #files/PREFIX[?snapshot=NAME or ?deleted].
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
const pathOf = (prefix) => format.percentEncode(prefix).replace(/%2f/g, "/").replace(/%2e/g, ".");

/** @param {Bytes} prefix */
export function urlOf(prefix, snapshot = "") {
  const path = pathOf(prefix);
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
export const usageUrlOf = (prefix) => `#usage/${pathOf(prefix)}`;

/** @param {string} fragment @returns {Bytes | null} null for any other view */
export function usagePrefixOf(fragment) {
  const match = /^#usage(?:\/(.*))?$/.exec(fragment);
  return match && format.percentDecode(match[1] || "");
}

/** @param {Bytes} prefix */
export const folderOf = (prefix) => prefix.slice(0, prefix.lastIndexOf("/") + 1);

/**
 * Returns the steps that lead from the token's prefix down to another.
 * @param {Bytes} prefix @param {Bytes} root
 */
export function trailOf(prefix, root) {
  const trail = [{ name: root || "All", prefix: root }];
  const below = prefix.startsWith(root) ? prefix.slice(root.length) : "";
  for (const name of below.match(/[^/]*\/|[^/]+/g) || []) {
    trail.push({ name, prefix: trail[trail.length - 1].prefix + name });
  }
  return trail;
}
