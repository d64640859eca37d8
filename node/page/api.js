// api.js - requests to the process that served the page. The types are those of docs/guide/http.md.

/**
 * @typedef {object} Peer A node, as another process sees it.
 * @property {string} id
 * @property {string} addr
 * @property {boolean} alive
 * @property {string} [last_error]
 * @property {number} [down_s]
 * @property {boolean} [down_at_least]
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
 *   missing?: number, move_waits_for?: string}} Repair
 * @typedef {{name: string, state: string, done: number, unit: string, step_s: number,
 *   last_error?: string, last_error_at?: string}} Task
 * @typedef {{repository?: string, prefix?: string, prefix_base64?: string, enabled: boolean,
 *   state: string, last_good_at?: string, last_good_age_s?: number, last_good_keys?: number,
 *   last_good_bytes?: number, failure?: string, running: boolean, running_on?: string}} Backup
 * @typedef {{errors: number, buckets: number[]}} Counters
 * @typedef {"kv" | "list" | "s3" | "replica"} Route
 */

/**
 * @typedef {object} Status Gateways lack some of the optional fields.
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
 * @property {Backup[]} [backups]
 * @property {number} [uptime_s]
 * @property {number} [live_keys]
 * @property {number} [tombstones]
 * @property {{bounds_us: number[]} & Record<Route, Counters>} [requests]
 */

/**
 * @typedef {object} Diagnosis
 * @property {{kind: string, node?: string, cause: string, next_step: string}[]} problems
 * @property {boolean} may_stop_any
 * @property {string[]} stopping
 */

const TOKEN_ITEM = "kvfs-token";
const STALLED_MS = 500; // browsers report the progress of an upload several times as often

export class HttpError extends Error {
  /** @param {number} status @param {string} detail */
  constructor(status, detail) {
    super(detail);
    this.status = status;
  }
}

/** The request may or may not have had its effect. */
export class NoResponse extends Error {
  /** @param {boolean} isSent the browser has sent all of the body */
  constructor(isSent) {
    super("no response");
    this.isSent = isSent;
  }
}

/** @param {unknown} error @param {number} status */
export function hasStatus(error, status) {
  return error instanceof HttpError && error.status === status;
}

/** @param {unknown} error */
export function explain(error) {
  return error instanceof Error ? error.message : String(error);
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
 * @typedef {object} Options
 * @property {Record<string, string>} [headers]
 * @property {Blob} [body] streamed, so it may be of any size
 * @property {(bytesSent: number) => void} [onProgress]
 * @property {AbortSignal} [signal] ignored once a body is sent, since the node will store that
 * @property {number} [timeoutMs] by default only the node's time limits apply
 */

/**
 * Resolves to the response's JSON, if it has any. Rejects with an HttpError if the status is not
 * 2xx. Uses XMLHttpRequest because fetch() reports no progress of uploads.
 * @param {string} method
 * @param {string} path relative, so that the page also works below a proxy's prefix
 * @param {Options} options
 * @returns {Promise<any>}
 */
export async function request(method, path, options = {}) {
  const { headers = {}, body, onProgress, signal, timeoutMs = 0 } = options;
  if (signal && signal.aborted) throw new Error("cancelled");
  const xhr = new XMLHttpRequest();
  let isSent = Boolean(body && body.size === 0);
  const abortUnlessSent = () => isSent || xhr.abort();
  // The last report of progress may be outdated, so the next one decides.
  const abort = () => body ? setTimeout(abortUnlessSent, STALLED_MS) : xhr.abort();
  xhr.open(method, path);
  xhr.responseType = "json";
  xhr.timeout = timeoutMs;
  xhr.setRequestHeader("Cache-Control", "no-cache, no-store");
  if (getToken()) xhr.setRequestHeader("Authorization", `Bearer ${getToken()}`);
  for (const [name, value] of Object.entries(headers)) xhr.setRequestHeader(name, value);
  if (body) {
    xhr.upload.onprogress = ({ loaded }) => {
      isSent = loaded >= body.size;
      if (onProgress) onProgress(loaded);
      if (signal && signal.aborted) abortUnlessSent();
    };
  }

  if (signal) signal.addEventListener("abort", abort);
  await new Promise((resolve) => {
    xhr.onloadend = resolve;
    xhr.send(body);
  });
  if (signal) signal.removeEventListener("abort", abort);

  if (xhr.status === 0) throw new NoResponse(isSent);
  if (xhr.status < 300) return xhr.response;
  throw new HttpError(xhr.status, (xhr.response || {}).detail || `HTTP ${xhr.status}`);
}

/** @param {string} path */
export function get(path, timeoutMs = 10000) {
  return request("GET", path, { timeoutMs });
}
