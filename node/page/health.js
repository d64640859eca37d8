// health.js - decides what state a node is in, and what an operator should know.
import * as format from "./format.js";

/** @typedef {import("./api.js").Peer} Peer */
/** @typedef {import("./api.js").Status} Status */
/** @typedef {{level: "good" | "warn" | "bad" | "unknown", label: string}} State */
/** @typedef {State & {detail: string}} Problem */

// The same thresholds as in packaging/monitoring/alerts.yml.
const DISK_ROOM_MIN = 0.1;
const CERTIFICATE_WARNING_MS = 30 * 86400e3;
const CLOCK_SKEW_WARNING_S = 2;
const SNAPSHOT_OVERDUE_S = 1800;
const SNAPSHOT_AHEAD_S = 300;

/** @param {Peer} peer @returns {State} */
export function stateOf(peer) {
  if (!peer.alive) return { level: "bad", label: "Down" };
  if (peer.ring_agrees === false) return { level: "bad", label: "Misconfigured" };
  if (peer.recovering) return { level: "warn", label: "Recovering" };
  return { level: "good", label: "Healthy" };
}

/**
 * Returns the bytes that a node would still admit, by its own status, and its disk's size.
 * @param {Status} own
 */
export function spaceOf({ node, nodes = [] }) {
  /** @type {Partial<Peer>} */
  const self = nodes.find(({ id }) => id === node) || {};
  const { disk_room: room = self.disk_free || 0, disk_total: total = 0 } = self;
  return { room, total, isLow: room < DISK_ROOM_MIN * total };
}

/**
 * Returns "for 3 hours", or "" unless the node is down.
 * @param {Peer} peer
 */
export function downtimeOf({ down_s: seconds, down_at_least: atLeast }) {
  if (seconds === undefined) return "";
  return `for ${atLeast ? "at least " : ""}${format.duration(seconds, Math.floor)}`;
}

/**
 * Yields the problems that others can see.
 * @param {Peer} peer
 * @returns {Iterable<Problem>}
 */
export function* peerProblems(peer) {
  const { level, label } = stateOf(peer);
  if (level === "bad") {
    yield { level, label: `${peer.id} is ${label.toLowerCase()}`, detail: peer.last_error || "" };
  }
}

/**
 * Returns the problem of a node that lacks copies, or cannot tell whether it does.
 * @param {Status} own
 * @returns {Problem[]}
 */
export function copyProblems({ node, nodes = [], repair }) {
  const missing = repair && repair.missing;
  const failing = nodes.filter(({ copies }) => copies && copies.state === "failing");
  const needed = nodes.filter(({ copies }) => copies && copies.needed);
  /** @param {Peer[]} peers */
  const names = (peers) => peers.map(({ id }) => id).join(", ");
  if (!missing && failing.length === 0) {
    const detail = `Do not stop ${names(needed)} until it has copied the keys that it lacks.`;
    return needed.length > 0 ? [{ level: "warn", label: `${node} is catching up`, detail }] : [];
  }
  const label = missing
    ? `${node} lacks copies of about ${format.count(missing, "key")}`
    : `${node} cannot compare its copies with ${names(failing)}`;
  const detail = (needed.length > 0 ? `Do not stop ${names(needed)}. ` : "") +
    "Check its disk and network. kvctl status says which nodes may be stopped.";
  return [{ level: "warn", label, detail }];
}

/**
 * Yields the problems that a process reports.
 * @param {Status} own
 * @returns {Iterable<Problem>}
 */
export function* ownProblems(own) {
  const { node, repair, exposed, certificate_expires: expires, clock_skew_s: skew = 0 } = own;
  const { room, isLow } = spaceOf(own);
  if (isLow) {
    const held = own.snapshots && own.snapshots.held_bytes;
    const detail = `It refuses new data after ${format.bytes(room)}. Delete data or add space.` +
      (held ? ` Snapshots hold ${format.bytes(held)} of it.` : "");
    yield { level: "warn", label: `${node} is low on space`, detail };
  }
  if (Math.abs(skew) >= CLOCK_SKEW_WARNING_S) {
    const detail = `It is ${format.duration(Math.abs(skew))} ${skew > 0 ? "ahead of" : "behind"} ` +
      "the majority of the nodes. Keep all clocks synchronized with NTP.";
    yield { level: "warn", label: `${node} has a wrong clock`, detail };
  }
  if (exposed) {
    const detail = "Anyone who reaches its port can read and change all data. " +
      "See docs/operations/security.md.";
    yield { level: "warn", label: `${node} is open without authentication`, detail };
  }
  if (expires && Date.parse(expires) - Date.now() < CERTIFICATE_WARNING_MS) {
    const validity = Date.parse(expires) < Date.now() ? "expired on" : "is valid until";
    const detail = `It ${validity} ${format.date(expires)}. Renew it with kvctl cert.`;
    yield { level: "warn", label: `${node} needs a new certificate`, detail };
  }
  if (repair && repair.recovering) {
    const detail = repair.waits_for ? `Waiting: ${repair.waits_for}` : "It is copying its keys.";
    yield { level: "warn", label: `${node} does not vote`, detail };
  }
  if (repair && repair.move_waits_for) {
    yield { level: "warn", label: `${node} holds up the move`, detail: repair.move_waits_for };
  }
  if (repair && repair.damaged > 0) {
    const label = `${node} has ${format.count(repair.damaged, "damaged key")}`;
    yield { level: "warn", label, detail: "Repair is automatic, but check its disk." };
  }
}

/**
 * @param {Status[]} statuses
 * @returns {Iterable<Problem>}
 */
export function* scheduleProblems(statuses) {
  const ahead = Math.max(0, ...statuses.map((s) => s.snapshots && s.snapshots.ahead_s || 0));
  if (ahead > SNAPSHOT_AHEAD_S) {
    const label = `The clocks are ${format.duration(ahead)} behind a snapshot's date`;
    yield { level: "warn", label, detail: "Check the date on the nodes, and run kvctl status." };
  }
  const late = Math.max(0, ...statuses.map(({ snapshots }) => snapshots ? snapshots.overdue_s : 0));
  if (late <= SNAPSHOT_OVERDUE_S) return;
  const detail = `It is ${format.duration(late)} late. Look for snapshot-failed in the logs.`;
  yield { level: "warn", label: "A scheduled snapshot is overdue", detail };
}

/**
 * @param {{cause: string, command: string}} [uneven] from GET /ring
 * @returns {Iterable<Problem>}
 */
export function* ringProblems(uneven) {
  if (!uneven) return;
  const detail = `${uneven.cause}. To even it, run: ${uneven.command}`;
  yield { level: "warn", label: "The ring is uneven", detail };
}

/**
 * @param {Peer[]} peers
 * @param {boolean} hasQuorum
 * @param {boolean} hasAllCopies
 * @returns {State}
 */
export function verdict(peers, hasQuorum, hasAllCopies) {
  if (!hasQuorum) return { level: "bad", label: "No quorum" };
  return hasAllCopies && peers.every((peer) => stateOf(peer).level === "good")
    ? { level: "good", label: "All nodes healthy" }
    : { level: "warn", label: "Degraded, still serving" };
}
