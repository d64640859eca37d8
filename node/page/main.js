// main.js - the status page: signs in, polls the cluster, and renders it.
//
// Health comes from the /status of the origin, the process that served the page, which never waits
// for peers. Each node's figures are fetched separately, so a frozen node cannot stall the page.
// So is the list of problems, for which the origin asks all nodes.
import { pollActivity } from "./activity.js";
import { explain, get, hasStatus } from "./api.js";
import { findBackups, renderBackups } from "./backups.js";
import { startDeletions } from "./deletions.js";
import { byId, html, ignoreStrayClicks, update } from "./dom.js";
import { noticesOf, stateOf, verdict } from "./health.js";
import { KeyBrowser } from "./keys.js";
import { renderMove } from "./move.js";
import { badge, renderNodes } from "./nodes.js";
import { renderRing } from "./ring.js";
import { askForToken, startSession } from "./session.js";
import { renderTasks } from "./tasks.js";
import { renderTraffic } from "./traffic.js";
import { startViews } from "./views.js";

/** @typedef {import("./api.js").Status} Status */
/** @typedef {import("./health.js").State} State */
/** @typedef {{status: Status, hasQuorum: boolean, samples: number[]}} Cluster */

const POLL_MS = 1000;
const POLL_TIMEOUT_MS = 3000;
const PROBLEMS_POLL_MS = 2000;
const PROBLEMS_TIMEOUT_MS = 60e3;
const HISTORY_LENGTH = 3; // rates are averaged over this many statuses
const RELAY_WAIT_MS = 250; // a slower node's figures are shown by the next poll
const RELAYS_MAX = 3; // at a time; a browser has six connections to the origin

/** @type {Map<string, Status[]>} of each process that responds, newest first */
const histories = new Map();
/** @type {Set<string>} the nodes whose status is to be fetched, in turn */
const due = new Set();
/** @type {Set<string>} those whose status is being fetched */
const relaying = new Set();
/** @type {string[]} the current members; the key browser shares this array */
const nodeIds = [];
/** @type {import("./health.js").Findings} */
let findings = { problems: [], notices: [], doubt: { level: "unknown", label: "Checking…" } };

/**
 * Adds a status to its history, which begins anew after a restart.
 * @param {Status} status
 */
function record(status) {
  const earlier = histories.get(status.node) || [];
  const restarted = earlier.some((old) => Number(old.uptime_s) >= Number(status.uptime_s));
  histories.set(status.node, restarted ? [status] : [status, ...earlier].slice(0, HISTORY_LENGTH));
}

/** Fetches statuses one by one, until none is due or enough are being fetched. */
async function relayDue() {
  for (const id of due) {
    if (relaying.size === RELAYS_MAX) return;
    due.delete(id);
    relaying.add(id);
    await get(`status/${encodeURIComponent(id)}`).then(record, () => histories.delete(id));
    relaying.delete(id);
  }
}

/** @param {Status} status the origin's */
async function refreshHistories(status) {
  nodeIds.splice(0, Infinity, ...status.nodes.map(({ id }) => id));
  for (const id of histories.keys()) {
    if (id !== status.node && !nodeIds.includes(id)) histories.delete(id);
  }
  record(status);
  for (const { id, alive } of status.nodes.filter((peer) => peer.id !== status.node)) {
    if (!alive) histories.delete(id);
    else if (!relaying.has(id)) due.add(id);
  }
  await Promise.race([
    Promise.all(Array.from({ length: RELAYS_MAX }, relayDue)),
    new Promise((resolve) => setTimeout(resolve, RELAY_WAIT_MS)),
  ]);
}

/** @param {State} state @param {import("./health.js").Notice[]} shown */
function renderSummary(state, shown) {
  const isListed = !byId("problems").hidden; // only the Status view has the list
  if (isListed) document.title = `${state.label} · kvfs`;
  update(byId("verdict"), isListed || shown.length === 0
    ? badge(state)
    : html("a", { href: "#status" }, badge(state)));
  update(byId("problems"), ...shown.map(({ level, label, detail }) =>
    html("li", { class: level }, html("strong", {}, label), ` ${detail}`)));
}

/** @param {Cluster} cluster @param {State[]} states by node index */
function renderDashboard({ status, samples }, states) {
  update(byId("origin"), `Seen from ${status.node}`);
  renderMove(status, histories);
  renderRing(status, states, samples);
  renderTraffic([...histories.values()]);
  renderNodes(status.nodes, states, histories, findings.problems);
  renderTasks([...histories.values()].map(([newest]) => newest));
}

/** @param {Cluster} cluster */
function render(cluster) {
  const peers = cluster.status.nodes;
  const backups = findBackups([cluster.status, ...[...histories.values()].flat()]);
  renderSummary(verdict(peers, cluster.hasQuorum, findings), findings.notices);
  renderDashboard(cluster, peers.map(stateOf));
  renderBackups(backups);
}

/**
 * Leaves nothing looking healthy.
 * @param {unknown} error
 * @param {Cluster} [last]
 */
function renderDisconnected(error, last) {
  const label = `Cannot read the status of ${location.host}: ${explain(error)}.`;
  const detail = "Retrying. Every node serves this page.";
  renderSummary({ level: "bad", label: "Disconnected" }, [{ level: "bad", label, detail }]);
  histories.clear();
  renderBackups();
  if (!last) return;
  renderDashboard(last, last.status.nodes.map(({ id }) => id === last.status.node
    ? { level: "bad", label: "Unreachable" }
    : { level: "unknown", label: "Unknown" }));
}

/** @param {Cluster} [last] @returns {Promise<Cluster>} */
async function fetchCluster(last) {
  const [status, hasQuorum] = await Promise.all([
    get("status", POLL_TIMEOUT_MS),
    get("ready", POLL_TIMEOUT_MS).then(
      () => true,
      (error) => hasStatus(error, 503) ? false : Promise.reject(error)),
  ]);
  const isCurrent = last && last.status.epoch === status.epoch;
  const { samples } = isCurrent ? last : await get("ring");
  return { status, hasQuorum, samples };
}

/** The next poll() shows the result. */
async function pollProblems() {
  if (!document.getElementById("dashboard")) return; // signed out
  try {
    const diagnosis = await get("problems", PROBLEMS_TIMEOUT_MS);
    findings = { problems: diagnosis.problems, notices: noticesOf(diagnosis) };
  } catch (error) {
    const label = `Cannot list the problems: ${explain(error)}.`;
    findings = {
      problems: [],
      notices: [{ level: "warn", label, detail: "Run kvctl status." }],
      doubt: { level: "warn", label: "Cannot list the problems" },
    };
  }
  setTimeout(pollProblems, PROBLEMS_POLL_MS);
}

/** @param {Cluster} [last] the result of the last poll that succeeded */
async function poll(last) {
  try {
    const cluster = await fetchCluster(last);
    if (!last) {
      const token = await get("token");
      startViews(new KeyBrowser(nodeIds, token));
      if (token.role === "admin") {
        pollActivity();
        startDeletions();
      }
      pollProblems();
    }
    await refreshHistories(cluster.status);
    render(cluster);
    setTimeout(poll, POLL_MS, cluster);
  } catch (error) {
    if (hasStatus(error, 401)) {
      renderSummary({ level: "unknown", label: "Signed out" }, []);
      askForToken();
      return;
    }
    renderDisconnected(error, last);
    setTimeout(poll, POLL_MS, last);
  }
}

ignoreStrayClicks();
startSession();
poll();
