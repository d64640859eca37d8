// tasks.js - the table of background tasks.
import { byId, html, inputById, update } from "./dom.js";
import * as format from "./format.js";
import { badge } from "./nodes.js";

/** @typedef {import("./api.js").Task} Task */

/** @type {Record<string, import("./health.js").State["level"]>} */
const LEVELS = { failing: "bad", working: "good" };

/** @param {Task} task */
const urgency = (task) => Number(task.state === "failing") + Number(Boolean(task.last_error));

/** @param {Task} task */
const isQuiet = (task) => task.state === "idle" && !task.last_error;

/** @param {{node: string, task: Task}} entry */
function row({ node, task }) {
  const { name, state, done, unit, step_s: step, last_error: error, last_error_at: at } = task;
  return html("tr", {},
    html("th", { scope: "row" }, name, html("small", {}, node)),
    html("td", {}, badge({ level: LEVELS[state] || "unknown", label: state }),
      html("small", {}, step ? `one step for ${format.duration(step)}` : "")),
    html("td", { "data-label": "Done" }, `${format.number(done)} ${unit}`),
    html("td", { "data-label": "Last error" },
      ...(error && at ? [html("bdi", {}, error), html("small", {}, format.date(at))] : [])));
}

/**
 * Lists failing tasks first, then those that have failed before. Idle ones show only on request.
 * @param {import("./api.js").Status[]} statuses
 */
export function renderTasks(statuses) {
  const entries = statuses.flatMap(({ node, tasks = [] }) => tasks.map((task) => ({ node, task })));
  entries.sort((a, b) => urgency(b.task) - urgency(a.task) || a.node.localeCompare(b.node));
  byId("tasks-card").hidden = entries.length === 0;
  const notable = entries.filter(({ task }) => !isQuiet(task));
  const showIdle = inputById("show-idle");
  const shown = showIdle.checked ? entries : notable;
  showIdle.onchange = () => renderTasks(statuses);
  update(byId("idle-tasks"), format.count(entries.length - notable.length, "idle task"));
  byId("tasks-table").hidden = shown.length === 0;
  update(byId("tasks"), ...shown.map(row));
}
