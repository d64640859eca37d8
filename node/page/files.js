// files.js - operations on files and folders. A folder is a prefix that ends in "/".
import { hasStatus, NoResponse, request } from "./api.js";
import { html } from "./dom.js";
import * as format from "./format.js";
import { folderOf, TRASH } from "./places.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {{key?: string, key_base64?: string, size?: number, mtime?: string,
 *   type?: string, version?: string, id?: string, action?: string, time?: string}} Entry
 *   The last three are of a version in the trash.
 * @typedef {{keys: Entry[], prefixes?: string[], prefixes_base64?: string[],
 *   cursor: string | null}} Page
 */

const NAME_BYTES_MAX = 255; // a mount cannot show a longer name
const VERSIONS_PER_PAGE = "20";

/** @param {Entry} entry */
export const keyOf = (entry) => format.bytesOfField(entry.key, entry.key_base64);

/**
 * False for the keys that cannot be in a URL's path: browsers resolve even %2E%2E. Within longer
 * keys such parts are safe, because the slashes are encoded too.
 * @param {Bytes} key
 */
export const fitsInPath = (key) => key !== "." && key !== "..";

/**
 * Returns why a new file or folder should not have this name, or "".
 * @param {Bytes} name
 */
export function nameProblem(name) {
  if (!format.editable(name).trim()) return "a name cannot be empty, or only spaces";
  if (name.includes("/")) return "a name cannot contain /";
  if (!fitsInPath(name)) return "a name cannot be . or ..";
  return lengthProblem(name);
}

/** @param {Bytes} name */
function lengthProblem({ length }) {
  return length > NAME_BYTES_MAX
    ? `a name can have ${NAME_BYTES_MAX} bytes, and this has ${format.number(length)}`
    : "";
}

/**
 * Other systems count a name's characters, so an upload may bring one that is too long.
 * @param {Bytes} key
 */
function refuseLongName(key) {
  const problem = lengthProblem(key.slice(folderOf(key).length));
  if (problem) throw new Error(problem);
}

/** @param {Bytes} key */
const pathOf = (key) => `kv/${format.percentEncode(key)}`;

/** @param {Record<string, Bytes>} params empty ones are left out */
function query(params) {
  return Object.entries(params).filter(([, value]) => value)
    .map(([name, value]) => `${name}=${format.percentEncode(value)}`).join("&");
}

/** @param {Record<string, Bytes>} params @returns {Promise<Page>} */
export function list(params) {
  return request("GET", `kv?${query(params)}`);
}

/** @param {Record<string, Bytes>} params @returns {Promise<Page>} */
export function listTrash(params) {
  return request("GET", `trash?${query(params)}`);
}

/** @param {Bytes} key @param {string} cursor */
export const keptVersions = (key, cursor) => listTrash({ key, cursor, limit: VERSIONS_PER_PAGE });

/** @param {Bytes} prefix @returns {Promise<Entry | undefined>} */
async function firstEntry(prefix, snapshot = "", cursor = "") {
  const page = await list({ prefix, snapshot, cursor, limit: "1" });
  return page.keys[0] || (page.cursor ? firstEntry(prefix, snapshot, page.cursor) : undefined);
}

/** @param {Bytes} folder @param {string} snapshot or TRASH @returns {Promise<boolean>} */
export async function hasFolder(folder, snapshot, cursor = "") {
  if (snapshot !== TRASH) return Boolean(await firstEntry(folder, snapshot));
  const page = await listTrash({ prefix: folder, cursor, limit: "1" });
  const { keys, prefixes = [], prefixes_base64: base64 = [] } = page;
  if (keys.length + prefixes.length + base64.length > 0) return true;
  return Boolean(page.cursor && await hasFolder(folder, snapshot, page.cursor));
}

/**
 * Resolves to the key's entry, if it exists. Unlike HEAD, a listing has the file's own mtime.
 * @param {Bytes} key
 */
export async function stat(key, snapshot = "") {
  const entry = await firstEntry(key, snapshot);
  return entry && keyOf(entry) === key ? entry : undefined;
}

/**
 * Hands the file to the browser, which streams it to disk.
 * @param {Bytes} key @param {{snapshot?: string, trash?: string}} version {}: the current one
 */
export async function download(key, { snapshot = "", trash = "" }) {
  const { ticket } = await request("POST", `tickets?${query({ key, snapshot, trash })}`);
  /** @type {HTMLElement} */ (html("a", { href: `download/${ticket}`, download: "" })).click();
}

/**
 * A folder would hide a file of the same name in a mount.
 * @param {Bytes} key
 */
async function refuseFolder(key) {
  if (await firstEntry(`${key}/`)) throw new Error(`${format.key(key)} is a folder`);
}

/**
 * Never replaces another file.
 * @param {Bytes} key @param {Bytes} target
 */
export async function renameFile(key, target) {
  await refuseFolder(target);
  try {
    await request("POST", `${pathOf(target)}?${query({ move_from: key })}`,
      { headers: { "If-None-Match": "*" } });
  } catch (error) {
    throw hasStatus(error, 412) ? new Error(`${format.key(target)} already exists`) : error;
  }
}

/**
 * Replaces nothing but the version that the user has seen.
 * @param {Bytes} key @param {string} id in the trash @param {Entry} [current]
 */
export async function restoreFile(key, id, current) {
  await refuseFolder(key);
  try {
    await request("POST", `${pathOf(key)}?${query({ restore: id })}`,
      { headers: current ? { "If-Match": `"${current.version}"` } : { "If-None-Match": "*" } });
  } catch (error) {
    if (!hasStatus(error, 412)) throw error;
    throw new Error(`someone else has changed ${format.key(key)} in the meantime`);
  }
}

/**
 * A browser sends only what was chosen, and fails as for a network error if that has changed.
 * @param {File} file
 */
async function refuseChanged(file) {
  try {
    await (file.size > 0 ? file.slice(0, 1) : file).arrayBuffer();
  } catch {
    throw new Error("the file on this device has changed, is gone or cannot be read");
  }
}

/**
 * The last bytes of an aborted upload may have left before the browser could report them.
 * @param {Bytes} key @param {File} file @param {Entry | undefined} old
 */
async function hasArrived(key, file, old) {
  const now = await stat(key).catch(() => undefined);
  return Boolean(now && now.size === file.size && (!old || now.version !== old.version));
}

/**
 * Resolves to false if the signal has prevented it.
 * @param {Bytes} key @param {File} file @param {Entry | undefined} old which it may replace
 * @param {{signal: AbortSignal, onProgress: (bytesSent: number) => void}} options
 */
export async function storeFile(key, file, old, options) {
  refuseLongName(key);
  await refuseFolder(key);
  if (options.signal.aborted) return false;
  try {
    await request("PUT", pathOf(key),
      { ...options, body: file, headers: old ? {} : { "If-None-Match": "*" } });
    return true;
  } catch (error) {
    if (hasStatus(error, 412)) {
      throw new Error(`someone else has created ${format.key(key)} in the meantime`);
    }
    if (!(error instanceof NoResponse)) throw error;
    if (options.signal.aborted && !error.isSent) return hasArrived(key, file, old);
    await refuseChanged(file);
    throw error.isSent ? new Error("no response, but the file may have been stored") : error;
  }
}

/**
 * Resolves to true if the folder exists. Rejects if it, or one above it, would hide a file.
 * @param {Bytes} folder @param {Bytes} root the token's prefix
 * @returns {Promise<boolean>}
 */
export async function checkFolder(folder, root) {
  if (folder.length <= root.length || await firstEntry(folder)) return true;
  const name = folder.slice(0, -1);
  const entry = await stat(name);
  if (entry) throw new Error(`${format.key(name)} is a ${entry.type || "file"}`);
  refuseLongName(name);
  const last = name.slice(folderOf(name).length);
  if (!last || !fitsInPath(last)) throw new Error(nameProblem(last));
  await checkFolder(folderOf(name), root);
  return false;
}

/**
 * Resolves to false if the folder exists, which it leaves as it is.
 * @param {Bytes} folder @param {Bytes} root the token's prefix
 */
export async function createFolder(folder, root) {
  if (await checkFolder(folder, root)) return false;
  await request("PUT", pathOf(folder));
  return true;
}

/**
 * Succeeds also if someone else has deleted the file.
 * @param {Bytes} key
 */
export async function deleteFile(key) {
  try {
    await request("DELETE", pathOf(key));
  } catch (error) {
    if (!hasStatus(error, 404)) throw error;
  }
}

/** @param {Bytes} folder @param {(nDeleted: number) => void} onProgress */
export async function deleteFolder(folder, onProgress) {
  let [cursor, nDeleted] = ["", 0];
  do {
    const page = await request("DELETE", `kv?${query({ prefix: folder, cursor })}`);
    nDeleted += page.deleted;
    onProgress(nDeleted);
    cursor = page.cursor;
  } while (cursor);
}
