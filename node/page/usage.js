// usage.js - shows the largest directories, and each quota as a bar.
import { explain, get } from "./api.js";
import { byId, html, update } from "./dom.js";
import * as format from "./format.js";
import { placeOf, urlOf } from "./places.js";

/**
 * @typedef {{prefix?: string, prefix_base64?: string, bytes: number, keys: number}} Usage
 * @typedef {Usage & {max_bytes: number | null, max_keys: number | null, percent: number}} Quota
 */

const QUOTAS_POLL_MS = 3000;
const COUNT_TIMEOUT_MS = 600e3;
const DIRECTORIES_MAX = 10;
const WARNING_PERCENT = 90;

/** @type {Quota[]} fullest first */
let latestQuotas = [];

/** @param {Usage} usage */
const prefixOf = (usage) => format.bytesOfField(usage.prefix, usage.prefix_base64);

/** @param {Usage} usage */
const nameOf = (usage) => format.key(prefixOf(usage)) || "all keys";

/** @param {Usage} usage @param {string} size @param {string} keys @param {Element} share */
function row(usage, size, keys, share) {
  return html("tr", {},
    html("th", { scope: "row" },
      html("a", { href: urlOf(prefixOf(usage)) }, html("bdi", {}, nameOf(usage)))),
    html("td", { "data-label": "Size" }, size),
    html("td", { "data-label": "Keys" }, keys),
    html("td", { "data-label": "Share" }, share));
}

/** @param {string} label @param {number} percent @param {string} tone */
function bar(label, percent, tone) {
  return html("div", {}, `${Math.floor(percent)} %`,
    html("progress", { "aria-label": label, value: percent, max: 100, class: tone }));
}

/** @param {number} used @param {number | null} limit @param {(n: number) => string} show */
function ofLimit(used, limit, show) {
  return limit === null ? show(used) : `${show(used)} of ${show(limit)}`;
}

/** @param {Quota} quota */
function quotaRow(quota) {
  const tone = quota.percent >= WARNING_PERCENT ? "warn" : "good";
  return row(quota, ofLimit(quota.bytes, quota.max_bytes, format.bytes),
    ofLimit(quota.keys, quota.max_keys, format.number),
    bar(`Quota of ${nameOf(quota)}`, quota.percent, quota.percent >= 100 ? "bad" : tone));
}

/** Shows the fullest quota that covers the folder of the Files view. */
export function renderFolderQuota() {
  const place = placeOf(location.hash);
  const quota = place && latestQuotas.find((each) => place.prefix.startsWith(prefixOf(each)));
  update(byId("keys-quota"), quota
    ? `Quota of ${nameOf(quota)}: ${ofLimit(quota.bytes, quota.max_bytes, format.bytes)}, ` +
      `${ofLimit(quota.keys, quota.max_keys, format.number)} keys`
    : "");
}

async function pollQuotas() {
  if (!document.getElementById("quotas")) return; // signed out
  try {
    /** @type {{quotas: Quota[], counted: boolean}} */
    const { quotas, counted } = await get("quotas");
    byId("quotas-card").hidden = quotas.length === 0;
    update(byId("quotas-note"), counted ? "" : "still counting");
    latestQuotas = quotas.sort((a, b) => b.percent - a.percent);
    update(byId("quotas"), ...latestQuotas.map(quotaRow));
    renderFolderQuota();
  } catch (error) {
    const note = document.getElementById("quotas-note");
    if (note) update(note, `may be out of date: ${explain(error)}`);
  }
  setTimeout(pollQuotas, QUOTAS_POLL_MS);
}

/** The nodes read all their records for this, so it is not polled. */
async function countDirectories() {
  const [note, rows] = [byId("usage-note"), byId("usage")];
  update(note, "counting");
  try {
    /** @type {Usage & {directories: Usage[]}} */
    const all = await get(`usage?limit=${DIRECTORIES_MAX}`, COUNT_TIMEOUT_MS);
    update(note, `of ${format.bytes(all.bytes)} in ${format.count(all.keys, "key")}`);
    update(rows, ...all.directories.map((directory) =>
      row(directory, format.bytes(directory.bytes), format.number(directory.keys),
        bar(`Share of ${nameOf(directory)}`, 100 * directory.bytes / (all.bytes || 1), "good"))));
  } catch (error) {
    update(note, explain(error));
  }
}

export function countDirectoriesOnce() {
  if (!byId("usage-note").hasChildNodes()) countDirectories();
}

export function startUsage() {
  byId("recount").addEventListener("click", countDirectories);
  pollQuotas();
}
