// quotas.js - shows each quota as a bar, and the one that applies to a folder as a sentence.
import { get } from "./api.js";
import { hasFailed, pollCard } from "./cards.js";
import { byId, html, update } from "./dom.js";
import * as format from "./format.js";
import { placeOf, usagePrefixOf } from "./places.js";
import { bar, nameOf, prefixOf, usageLink } from "./usage.js";

/**
 * @typedef {import("./usage.js").Usage &
 *   {max_bytes: number | null, max_keys: number | null, percent: number}} Quota
 */

const POLL_MS = 3000;
const WARNING_PERCENT = 90;

/** @type {{quotas: Quota[], counted: boolean}} fullest first */
let latest = { quotas: [], counted: true };

/** @param {number} used @param {number | null} limit @param {(n: number) => string} show */
function ofLimit(used, limit, show) {
  return limit === null ? show(used) : `${show(used)} of ${show(limit)}`;
}

/** @param {Quota} quota */
const sizeOf = (quota) => ofLimit(quota.bytes, quota.max_bytes, format.bytes);

/** @param {Quota} quota */
const keysOf = (quota) => ofLimit(quota.keys, quota.max_keys, format.number);

/** @param {Quota} quota */
function row(quota) {
  const tone = quota.percent >= WARNING_PERCENT ? "warn" : "good";
  return html("tr", {},
    html("th", { scope: "row" }, usageLink(prefixOf(quota), nameOf(quota))),
    html("td", { "data-label": "Size" }, sizeOf(quota)),
    html("td", { "data-label": "Keys" }, keysOf(quota)),
    html("td", { "data-label": "Used" },
      bar(`Quota of ${nameOf(quota)}`, quota.percent, quota.percent >= 100 ? "bad" : tone)));
}

/**
 * Describes the fullest quota that covers a prefix.
 * @param {format.Bytes | null} prefix
 */
function describe(prefix) {
  const quota = latest.quotas.find((each) => prefix !== null && prefix.startsWith(prefixOf(each)));
  if (!quota) return "";
  const doubt = hasFailed("quotas") ? "may be out of date" : !latest.counted && "still counting";
  return `Quota of ${nameOf(quota)}: ${sizeOf(quota)}, ${keysOf(quota)} keys` +
    (doubt ? ` (${doubt})` : "");
}

export function renderFolderQuota() {
  const place = placeOf(location.hash);
  update(byId("keys-quota"), describe(place && place.prefix));
  update(byId("usage-quota"), describe(usagePrefixOf(location.hash)));
}

async function load() {
  latest = await get("quotas");
  latest.quotas.sort((a, b) => b.percent - a.percent);
  byId("quotas-card").hidden = latest.quotas.length === 0;
  update(byId("quotas-note"), latest.counted ? "" : "still counting");
  update(byId("quotas"), ...latest.quotas.map(row));
}

export const pollQuotas = () => pollCard("quotas", POLL_MS, load, renderFolderQuota);
