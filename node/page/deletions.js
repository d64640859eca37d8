// deletions.js - shows an admin who has deleted what, from the trash.
//
// Each request reads all of the trash below the path. So the pause after it grows with its cost.
import { claimed } from "./activity.js";
import { explain, get } from "./api.js";
import { byId, html, inputById, onSubmit, update } from "./dom.js";
import * as format from "./format.js";
import { folderOf, TRASH, urlOf } from "./places.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {import("./activity.js").Actor & {last_time: string, action: string, uid: number?,
 *   program: string?, path?: string, path_base64?: string, to?: string, to_base64?: string,
 *   keys: number, kept_keys: number, doubtful_keys: number, linked_keys: number,
 *   restore?: string}} Run
 * @typedef {{runs: Run[], older_runs: number, logs_begin: string, lost_entries: number,
 *   unnamed_keys: number, absent: string[]}} Deletions
 */

const PAUSE_MS = 15e3;
const PAUSE_PER_COST = 200;
const TICK_MS = 1000;
const [FIRST_ROWS, ROWS_MAX, GROWTH] = [50, 10000, 4];

// Requests may end after a sign-out has removed these from the document.
const [card, view, note, rows, summary, more] = ["deletions-card", "status-view", "deletions-note",
  "deletions", "deletions-summary", "deletions-more"].map(byId);
const filter = inputById("deletions-path");

const asked = { prefix: "", limit: FIRST_ROWS, generation: 0, dueAt: 0 };

/** @param {Bytes} path */
const shown = (path) => html("bdi", {}, format.key(path) || "/");

/**
 * A folder leads to its own rows, and anything else to the deleted files.
 * @param {Bytes} path
 */
function pathLink(path) {
  if (folderOf(path) !== path || path.length <= asked.prefix.length) {
    return html("a", { href: urlOf(path, TRASH) }, shown(path));
  }
  const attrs = { type: "button", class: "link", "data-path": format.percentEncode(path) };
  return html("button", attrs, shown(path));
}

/** @param {Run} run */
function whatOf({ action, keys, kept_keys: kept, doubtful_keys: doubtful, linked_keys: linked }) {
  const hasContents = action !== "renamed" && action !== "expired";
  const notes = [hasContents && kept < keys && `${format.number(kept)} with contents`,
    linked > 0 && `${format.number(linked)} perhaps by another hard link`,
    doubtful > 0 && `${format.number(doubtful)} unconfirmed`].filter(Boolean).join(", ");
  return `${format.sentence(action)} ${format.count(keys, "key")}${notes && ` (${notes})`}`;
}

/** @param {Run} run */
function runRow(run) {
  const to = format.bytesOfField(run.to, run.to_base64);
  const user = run.uid === null ? "" : `uid ${run.uid}`;
  return html("tr", {},
    html("th", { scope: "row" }, claimed(run.client),
      html("small", {}, run.program ? claimed(run.program) : "",
        run.program && user ? `, ${user}` : user)),
    html("td", { "data-label": "Token" }, claimed(run.token)),
    html("td", { "data-label": "Time" }, format.date(run.last_time)),
    html("td", { "data-label": "What", class: "what" }, whatOf(run),
      html("small", {}, pathLink(format.bytesOfField(run.path, run.path_base64)),
        ...run.action === "renamed" ? [" to ", shown(to)] : []),
      run.restore ? html("code", {}, run.restore) : ""));
}

/** @param {Deletions} deletions */
function describe({ runs, older_runs: older, lost_entries: lost, unnamed_keys: unnamed, absent }) {
  const where = asked.prefix ? ` of paths that begin with "${format.key(asked.prefix)}"` : "";
  return [
    runs.length === 0 && `No deletions${where}.`,
    older > 0 && `${format.count(older, "older row")} not shown.`,
    older > 0 && asked.limit === ROWS_MAX && "Filter by path to see them.",
    unnamed > 0 && `The trash has no entry for ${format.count(unnamed, "further removal")}.`,
    lost > 0 && `Damaged entries: ${format.number(lost)}.`,
    absent.length > 0 && `No response from ${absent.join(", ")}, so deletions may be missing.`,
  ].filter(Boolean).join(" ");
}

/** @param {Deletions} deletions */
function render(deletions) {
  const now = format.date(new Date().toISOString());
  update(note, `from ${format.date(deletions.logs_begin)} to ${now}`);
  update(rows, ...deletions.runs.map(runRow));
  update(summary, describe(deletions));
  more.hidden = deletions.older_runs === 0 || asked.limit === ROWS_MAX;
}

/** @param {number} began the time at which the last request did */
function scheduleNext(began) {
  const now = performance.now();
  asked.dueAt = now + Math.max(PAUSE_MS, PAUSE_PER_COST * (now - began));
}

async function load() {
  const [generation, began] = [++asked.generation, performance.now()];
  asked.dueAt = Infinity;
  try {
    const query = `prefix=${format.percentEncode(asked.prefix)}&limit=${asked.limit}`;
    const deletions = await get(`activity/deletions?${query}`, 0);
    if (generation === asked.generation) render(deletions);
  } catch (error) {
    if (generation === asked.generation) {
      update(summary, html("span", { class: "error" }, `Cannot list them: ${explain(error)}`));
    }
  }
  if (generation === asked.generation) scheduleNext(began);
}

/** @param {Bytes} prefix */
function show(prefix, limit = FIRST_ROWS) {
  if (prefix !== asked.prefix) update(rows);
  Object.assign(asked, { prefix, limit });
  filter.value = format.editable(prefix);
  more.hidden = true;
  update(summary, "Loading…");
  load();
}

function tick() {
  if (!card.isConnected) return; // signed out
  if (!view.hidden && !document.hidden && performance.now() >= asked.dueAt) load();
  setTimeout(tick, TICK_MS);
}

export function startDeletions() {
  card.hidden = false;
  update(summary, "Loading…");
  onSubmit("deletions-filter", () => show(format.bytesOfEditable(filter.value).replace(/^\//, "")));
  byId("deletions-refresh").addEventListener("click", () => show(asked.prefix, asked.limit));
  more.addEventListener("click",
    () => show(asked.prefix, Math.min(asked.limit * GROWTH, ROWS_MAX)));
  rows.addEventListener("click", ({ target }) => {
    const link = /** @type {Element} */ (target).closest("[data-path]");
    if (!link) return;
    show(format.percentDecode(String(link.getAttribute("data-path"))));
    filter.focus();
  });
  tick();
}
