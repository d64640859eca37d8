// health.js - shows the states of the nodes, and the problems that GET /problems reports.
import * as format from "./format.js";

/** @typedef {import("./api.js").Peer} Peer */
/** @typedef {import("./api.js").Diagnosis} Diagnosis */
/** @typedef {{level: "good" | "warn" | "bad" | "unknown", label: string}} State */
/** @typedef {State & {detail: string}} Notice */
/**
 * @typedef {object} Findings
 * @property {Diagnosis["problems"]} problems
 * @property {Notice[]} notices
 * @property {State} [doubt] why the problems are not known
 */

const GRAVE_KINDS =
  ["no_quorum", "down", "misconfigured", "unhealthy", "displaced", "backup_failed"];
const DEGRADING_KINDS = ["missing_copies", "incomparable", "partition"];

/** @param {Peer} peer @returns {State} */
export function stateOf(peer) {
  if (!peer.alive) return { level: "bad", label: "Down" };
  if (peer.ring_agrees === false) return { level: "bad", label: "Misconfigured" };
  if (peer.recovering) return { level: "warn", label: "Recovering" };
  return { level: "good", label: "Healthy" };
}

/** @param {Diagnosis["problems"]} problems @returns {State["level"]} */
const levelOf = (problems) =>
  problems.some(({ kind }) => GRAVE_KINDS.includes(kind)) ? "bad" : "warn";

/**
 * Names the gravest problem of a node that would otherwise look healthy.
 * @param {State} state @param {Diagnosis["problems"]} problems the node's
 * @returns {State}
 */
export function withProblems(state, problems) {
  if (state.level !== "good" || problems.length === 0) return state;
  const { kind } = problems.find((each) => GRAVE_KINDS.includes(each.kind)) || problems[0];
  const more = problems.length > 1 ? `, and ${problems.length - 1} more` : "";
  return { level: levelOf(problems), label: format.sentence(kind.replace(/_/g, " ")) + more };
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
 * Which nodes must keep running comes first, since acting on a problem may stop one.
 * @param {Diagnosis} diagnosis
 * @returns {Notice[]}
 */
export function noticesOf({ problems, may_stop_any: mayStopAny, stopping }) {
  /** @type {Notice[]} */
  const notices = problems.map(({ kind, node, cause, next_step: detail }) => {
    const sentence = node ? `${node}: ${cause}` : format.sentence(cause);
    const level = GRAVE_KINDS.includes(kind) ? "bad" : "warn";
    return { level, label: `${format.printable(sentence)}.`, detail };
  });
  if (mayStopAny) return notices;
  const [label, detail] = [stopping[stopping.length - 1], stopping.slice(0, -1).join(" ")];
  return [{ level: problems.length > 0 ? "warn" : "unknown", label, detail }, ...notices];
}

/**
 * @param {Peer[]} peers
 * @param {boolean} hasQuorum
 * @param {Findings} findings
 * @returns {State}
 */
export function verdict(peers, hasQuorum, { problems, doubt }) {
  if (!hasQuorum) return { level: "bad", label: "No quorum" };
  if (problems.some(({ kind }) => DEGRADING_KINDS.includes(kind)) ||
      peers.some((peer) => stateOf(peer).level !== "good")) {
    return { level: "warn", label: "Degraded, still serving" };
  }
  if (problems.length === 0) return doubt || { level: "good", label: "All nodes healthy" };
  return { level: levelOf(problems), label: format.count(problems.length, "problem") };
}
