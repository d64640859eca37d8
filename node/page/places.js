// places.js - the URLs of the Files view: #files/PREFIX, or #files/PREFIX?snapshot=NAME.
//
// A fragment works below any proxy's prefix, and browsers do not resolve ".." in it.
import * as format from "./format.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {object} Place
 * @property {Bytes} prefix a folder, and in a search also the beginning of a name
 * @property {string} snapshot "": the present
 */

/** @param {Bytes} prefix */
export function urlOf(prefix, snapshot = "") {
  const path = format.percentEncode(prefix).replace(/%2f/g, "/").replace(/%2e/g, ".");
  return `#files/${path}${snapshot && `?snapshot=${format.percentEncode(snapshot)}`}`;
}

/** @param {string} text @returns {Bytes} */
const decode = (text) =>
  text.replace(/%([\da-f]{2})/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16)));

/** @param {string} fragment @returns {Place | null} null for any other view */
export function placeOf(fragment) {
  const match = /^#files(?:\/(.*?))?(?:\?snapshot=([^?]*))?$/.exec(fragment);
  return match && { prefix: decode(match[1] || ""), snapshot: decode(match[2] || "") };
}

/** @param {Bytes} prefix */
export const folderOf = (prefix) => prefix.slice(0, prefix.lastIndexOf("/") + 1);
