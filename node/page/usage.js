// usage.js - shows what fills a directory, from one request.
//
// The nodes read all records below the directory for that, so it is not polled.
import { explain, request } from "./api.js";
import { byId, html, update } from "./dom.js";
import * as format from "./format.js";
import { trailOf, urlOf, usageUrlOf } from "./places.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {{prefix?: string, prefix_base64?: string, bytes: number, keys: number}} Usage
 * @typedef {Usage & {directories: Usage[], more: boolean, outside_links?: number}} Count
 * @typedef {{label: import("./dom.js").Child, bytes: number, keys: number}} Part
 */

const COUNT_TIMEOUT_MS = 600e3;
const DIRECTORIES_MAX = 1000;
const SUMMARY_DIRECTORIES = 10;

// Requests may end after a sign-out has removed these from the document.
const [title, crumbs, note, failure, rows, links, browse] = ["usage-title", "usage-crumbs",
  "usage-note", "usage-error", "usage", "usage-links", "usage-files"].map(byId);

/** @param {Usage} usage */
export const prefixOf = (usage) => format.bytesOfField(usage.prefix, usage.prefix_base64);

/** @param {Usage} usage */
export const nameOf = (usage) => format.key(prefixOf(usage)) || "all keys";

/** @param {Bytes} prefix @param {string} text */
export const usageLink = (prefix, text) =>
  html("a", { href: usageUrlOf(prefix) }, html("bdi", {}, text));

/** @param {string} label @param {number} percent @param {string} tone */
export function bar(label, percent, tone) {
  return html("div", {}, `${Math.floor(percent)} %`,
    html("progress", { "aria-label": label, value: percent, max: 100, class: tone }));
}

/** @param {Usage[]} usages */
const sum = (usages) => ({
  bytes: usages.reduce((n, { bytes }) => n + bytes, 0),
  keys: usages.reduce((n, { keys }) => n + keys, 0),
});

/**
 * Divides a count into parts that add up to it, largest first.
 * @param {Count} count @param {number} limit of the directories that get their own part
 * @returns {Part[]}
 */
function partsOf(count, limit) {
  const [prefix, named, others] =
    [prefixOf(count), count.directories.slice(0, limit), count.directories.slice(limit)];
  const parts = named.map((each) => ({
    ...each, label: usageLink(prefixOf(each), format.key(prefixOf(each).slice(prefix.length))),
  }));
  const listed = sum(count.more ? named : count.directories);
  const rest = { bytes: count.bytes - listed.bytes, keys: count.keys - listed.keys };
  if (count.more) {
    const text = "Smaller folders, and files directly in this one";
    return [...parts, { ...rest, label: others.length > 0 ? usageLink(prefix, text) : text }];
  }
  if (rest.bytes > 0 || rest.keys > 0) {
    parts.push({ ...rest, label: html("a", { href: urlOf(prefix) }, "Directly in this folder") });
  }
  parts.sort((a, b) => b.bytes - a.bytes || b.keys - a.keys);
  if (others.length === 0) return parts;
  const label = usageLink(prefix, format.count(others.length, "smaller folder"));
  return [...parts, { ...sum(others), label }];
}

/** @param {Part} part @param {Count} count */
function row({ label, bytes, keys }, count) {
  const name = typeof label === "string" ? label : label.textContent;
  const share = count.bytes > 0 ? bytes / count.bytes : keys / count.keys;
  return html("tr", {},
    html("th", { scope: "row" }, label),
    html("td", { "data-label": "Size" }, format.bytes(bytes)),
    html("td", { "data-label": "Keys" }, format.number(keys)),
    html("td", { "data-label": "Share" }, bar(`Share of ${name}`, 100 * share, "good")));
}

/** @param {number} n */
function describeLinks(n) {
  if (n === 0) return "";
  return `Not included: the bytes of ${format.count(n, "hard link")} to files that count in ` +
    "another folder, and towards its quota.";
}

export class UsageCard {
  /** @param {Bytes} root the token's prefix */
  constructor(root) {
    this.root = root;
    this.prefix = root;
    this.isSummary = true;
    /** @type {Map<Bytes, {count: Count, at: Date}>} of the root, and of the prefix that is shown */
    this.results = new Map();
    /** @type {AbortController | null} of the count under way, which is of the prefix */
    this.counting = null;
    byId("recount").addEventListener("click", () => this.count());
  }

  /**
   * The summary on the Status view keeps its count. A folder is counted whenever it is opened.
   * @param {Bytes | null} prefix null: the summary
   */
  open(prefix) {
    const previous = this.prefix;
    this.isSummary = prefix === null;
    this.prefix = prefix === null || this.root.startsWith(prefix) ? this.root : prefix;
    if (this.prefix !== previous) {
      if (this.counting) this.counting.abort();
      this.counting = null;
      if (previous !== this.root) this.results.delete(previous);
      update(failure);
    }
    if (!this.counting && !(this.isSummary && this.results.has(this.root))) this.count();
    else this.render();
    if (!this.isSummary) title.focus();
  }

  async count() {
    if (this.counting) return;
    const [counting, at] = [new AbortController(), new Date()];
    this.counting = counting;
    update(failure);
    this.render();
    try {
      const path = `usage?prefix=${format.percentEncode(this.prefix)}&limit=${DIRECTORIES_MAX}`;
      const options = { signal: counting.signal, timeoutMs: COUNT_TIMEOUT_MS };
      const count = await request("GET", path, options);
      if (this.counting === counting) this.results.set(this.prefix, { count, at });
    } catch (error) {
      if (this.counting === counting) update(failure, `Cannot count: ${explain(error)}`);
    }
    if (this.counting !== counting) return;
    this.counting = null;
    this.render();
  }

  render() {
    const result = this.results.get(this.prefix);
    update(crumbs, ...this.isSummary ? [] : trailOf(this.prefix, this.root)
      .map(({ name, prefix }) => usageLink(prefix, format.key(name))));
    browse.setAttribute("href", urlOf(this.prefix));
    browse.hidden = this.isSummary;
    update(links, describeLinks(result && result.count.outside_links || 0));
    if (!result) {
      update(note, this.counting ? "Counting…" : "");
      update(rows);
      return;
    }
    const { count, at } = result;
    update(note, `${format.bytes(count.bytes)} in ${format.count(count.keys, "key")}, counted `,
      html("time", { datetime: at.toISOString() }, format.date(at.toISOString(), "medium")),
      this.counting ? ". Counting again…" : "");
    update(rows, ...partsOf(count, this.isSummary ? SUMMARY_DIRECTORIES : DIRECTORIES_MAX)
      .map((part) => row(part, count)));
  }
}
