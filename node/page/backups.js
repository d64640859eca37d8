// backups.js - the table of off-site backup jobs.
import { byId, html, update } from "./dom.js";
import * as format from "./format.js";
import { badge } from "./nodes.js";

/** @typedef {import("./api.js").Backup} Backup */

/** @type {Record<string, import("./health.js").State>} */
const STATES = {
  ok: { level: "good", label: "OK" },
  failed: { level: "bad", label: "Failed" },
  never: { level: "warn", label: "No backup yet" },
  late: { level: "warn", label: "Late" },
};

/** @param {Backup} job */
const stateOf = ({ state }) => STATES[state] || { level: "unknown", label: state };

/** @param {Backup} job */
const prefixOf = (job) => format.key(format.bytesOfField(job.prefix, job.prefix_base64));

/**
 * Returns the jobs by the first status that has them. Gateways and starting nodes have none.
 * @param {import("./api.js").Status[]} statuses
 */
export function findBackups(statuses) {
  return statuses.map(({ backups }) => backups).find(Boolean);
}

/** @param {Backup} job */
function row(job) {
  const { last_good_at: at, last_good_age_s: age, last_good_keys: keys, running_on: host } = job;
  const { level, label } = stateOf(job);
  const run = host ? `running on ${format.printable(host)}` : "running";
  const notes = [!job.enabled && "not scheduled", job.running && run].filter(Boolean);
  const when = age === undefined ? "Dated in the future" : `${format.duration(age)} ago`;
  return html("tr", {},
    html("th", { scope: "row" },
      ...(prefixOf(job) ? ["Only ", html("bdi", {}, prefixOf(job))] : ["The whole cluster"]),
      html("small", {}, html("bdi", {}, format.printable(job.repository)))),
    html("td", {}, badge({ level: job.enabled ? level : "unknown", label }),
      html("small", {}, notes.join(" · "))),
    html("td", { "data-label": "Last good backup" },
      ...(at ? [when, html("small", {}, format.date(at))] : ["None"])),
    html("td", { "data-label": "Size" }, ...(keys === undefined ? [format.UNKNOWN] : [
      format.bytes(job.last_good_bytes || 0), html("small", {}, format.count(keys, "key"))])));
}

/** @param {Backup[]} [jobs] undefined if they are not known */
export function renderBackups(jobs) {
  byId("backups-card").hidden = !jobs;
  if (!jobs) return;
  byId("backups-note").hidden = jobs.some((job) => !prefixOf(job) && job.last_good_at);
  byId("backups-table").hidden = jobs.length === 0;
  update(byId("backups"), ...jobs.map(row));
}
