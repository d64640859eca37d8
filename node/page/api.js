// api.js - requests to the process that served the page. The types are those of docs/guide/http.md.

/**
 * @typedef {object} Peer A node, as another process sees it.
 * @property {string} id
 * @property {string} addr
 * @property {boolean} alive
 * @property {string} [last_error]
 * @property {boolean} [ring_agrees]
 * @property {boolean} [recovering]
 * @property {string} [store]
 * @property {number} [disk_free]
 * @property {number} [disk_room] only in a node's own status
 * @property {number} [disk_total]
 * @property {string} [membership]
 * @property {string} [zone]
 * @property {boolean} [phase_done]
 * @property {{keys_done: number, bytes_done: number}} [progress]
 */

/**
 * @typedef {{recovering: boolean, keys_found: number, keys_recovered: number, waits_for: string,
 *   behind: number, damaged: number, mended: number, healed: number,
 *   move_waits_for?: string}} Repair
 * @typedef {{name: string, state: string, done: number, unit: string, step_s: number,
 *   last_error?: string, last_error_at?: string}} Task
 * @typedef {{errors: number, buckets: number[]}} Counters
 * @typedef {"kv" | "list" | "s3" | "replica"} Route
 */

/**
 * @typedef {object} Status Gateways and version 0.1.0 lack some of the optional fields.
 * @property {string} node
 * @property {string} version
 * @property {Peer[]} nodes
 * @property {{total_vnodes: number, hash: string, replication_factor: number,
 *   share: Record<string, number>}} ring
 * @property {number} [epoch]
 * @property {string} [phase]
 * @property {boolean} [aborted]
 * @property {Repair} [repair]
 * @property {Task[]} [tasks]
 * @property {{count: number, held_bytes: number, overdue_s: number}} [snapshots]
 * @property {number} [uptime_s]
 * @property {number} [live_keys]
 * @property {number} [tombstones]
 * @property {boolean} [exposed]
 * @property {number} [clock_skew_s]
 * @property {string} [certificate_expires]
 * @property {{bounds_us: number[]} & Record<Route, Counters>} [requests]
 */

const TOKEN_ITEM = "kvfs-token";

export class HttpError extends Error {
  /** @param {number} status @param {string} detail */
  constructor(status, detail) {
    super(detail);
    this.status = status;
  }
}

/** @param {unknown} error @param {number} status */
export function hasStatus(error, status) {
  return error instanceof HttpError && error.status === status;
}

/** @param {unknown} error */
export function explain(error) {
  return error instanceof HttpError ? error.message : "no response";
}

/** Returns the token of this browser tab, or "". */
export function getToken() {
  return sessionStorage.getItem(TOKEN_ITEM) || "";
}

/** @param {string} token */
export function setToken(token) {
  sessionStorage.setItem(TOKEN_ITEM, token);
}

/**
 * Fetches JSON. Rejects with an HttpError if the status is not 2xx.
 * @param {string} path relative, so that the page also works below a proxy's prefix
 */
export async function get(path, timeoutMs = 10000) {
  const abort = new AbortController();
  const timer = setTimeout(() => abort.abort(), timeoutMs);
  try {
    const response = await fetch(path, {
      headers: getToken() ? { Authorization: `Bearer ${getToken()}` } : {},
      cache: "no-store",
      signal: abort.signal,
    });
    if (response.ok) return await response.json();
    const problem = await response.json().catch(() => ({}));
    throw new HttpError(response.status, problem.detail || `HTTP ${response.status}`);
  } finally {
    clearTimeout(timer);
  }
}
