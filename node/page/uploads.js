// uploads.js - uploads dropped or chosen files and folders, and shows their progress.
//
// Files are sent one at a time, which leaves the browser's other connections to the status polls.
import { explain, hasStatus } from "./api.js";
import { ask } from "./dialog.js";
import { button, byId, html, update } from "./dom.js";
import { checkFolder, createFolder, stat, storeFile } from "./files.js";
import * as format from "./format.js";
import { acceptDrops, acceptPicks } from "./sources.js";
import { underWay } from "./work.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {import("./sources.js").Source} Source
 */

const [panel, rows, summary, bar, closeButton, hint] = ["uploads-card", "uploads", "uploads-total",
  "uploads-bar", "uploads-close", "uploads-hint"].map(byId);

/** @type {Set<Upload>} those that wait or run */
const pending = new Set();
/** @type {Set<Upload>} those whose row says why they did not finish */
const abandoned = new Set();
// bytesDone includes what was skipped, cancelled or has failed, so that the bar reaches its end.
const NO_TOTAL = { files: 0, filesStored: 0, bytes: 0, bytesDone: 0 };
let total = { ...NO_TOTAL }; // since the queue was last empty

function renderTotal() {
  const files = `${format.number(total.filesStored)} of ${format.count(total.files, "file")}`;
  summary.textContent = pending.size > 0
    ? `Uploading: ${files}, ${format.bytes(total.bytesDone)} of ${format.bytes(total.bytes)}`
    : `Uploaded ${files}`;
  bar.setAttribute("value", String(total.bytesDone / (total.bytes || 1)));
  bar.hidden = pending.size === 0;
  update(closeButton, pending.size > 0 ? "Cancel all" : "Dismiss");
}

/** Starts the panel's account anew, while nothing is pending. */
function clearPanel() {
  total = { ...NO_TOTAL };
  abandoned.clear();
  rows.replaceChildren();
  hint.hidden = panel.hidden = true;
}

function cancelAll() {
  for (const upload of pending) upload.cancel();
}

/** What was dropped or chosen at once. */
class Batch {
  /** @param {Source[]} sources @param {Bytes} folder @param {Bytes} root the token's prefix */
  constructor(sources, folder, root) {
    this.folder = folder;
    this.root = root;
    this.choice = ""; // the user's latest about an existing file
    this.uploads = sources.map((source) => new Upload(source, this));
  }

  /** @param {Bytes} key */
  async confirmReplace(key) {
    if (!this.choice.endsWith(" all")) {
      this.choice = await ask(`Replace ${format.key(key)}?`,
        [html("p", {}, "A file of this name already exists.")],
        ["Skip", "Skip all", "Cancel all", "Replace all", "Replace"], "danger");
    }
    if (this.choice === "Cancel all") cancelAll();
    return this.choice.startsWith("Replace");
  }

  /** Resolves to the keys of the sources of which a file was stored. */
  async run() {
    for (const upload of this.uploads) await upload.run();
    return this.uploads.filter(({ filesStored }) => filesStored > 0).map(({ key }) => key);
  }
}

/** The upload of one source. Its row goes away at the end, unless it shows an error. */
class Upload {
  /** @param {Source} source @param {Batch} batch */
  constructor(source, batch) {
    this.batch = batch;
    /** @type {Bytes} */
    this.key = batch.folder + format.bytesOf(source.name);
    /** @type {import("./sources.js").Part[]} */
    this.parts = [];
    this.bytes = 0;
    this.bytesDone = 0;
    this.files = 0;
    this.filesStored = 0;
    this.controller = new AbortController();
    this.name = html("bdi", {}, format.key(format.bytesOf(source.name)));
    this.status = html("span", { class: "muted" }, "Waiting");
    this.row = html("li", {}, this.name, this.status,
      button({ class: "link" }, "Cancel", () => this.cancel()));
    rows.append(this.row);
    for (const earlier of abandoned) if (earlier.key === this.key) earlier.forget();
    if (source.lacksEmptyFolders) hint.hidden = false;
    pending.add(this);
    underWay.add(this);
    this.counted = this.count(source).catch((error) => this.fail(error));
  }

  get isCancelled() {
    return this.controller.signal.aborted;
  }

  /**
   * Runs at once, so that the total includes the uploads that wait.
   * @param {Source} source
   */
  async count(source) {
    for await (const part of source.parts) {
      if (this.isCancelled) return;
      this.parts.push(part);
      if (!part.file) continue;
      this.bytes += part.file.size;
      total.bytes += part.file.size;
      this.files++;
      total.files++;
      renderTotal();
    }
  }

  /** @param {number} bytesDone */
  advanceTo(bytesDone) {
    total.bytesDone += bytesDone - this.bytesDone;
    this.bytesDone = bytesDone;
    this.status.textContent = `${format.bytes(bytesDone)} of ${format.bytes(this.bytes)}`;
    renderTotal();
  }

  end() {
    if (!pending.delete(this)) return;
    underWay.delete(this);
    this.row.remove();
    this.advanceTo(this.bytes);
  }

  cancel() {
    this.controller.abort();
    this.end();
  }

  /** @param {unknown} error */
  fail(error) {
    if (this.isCancelled) return;
    const rest = this.parts.length > 1 ? " (this ends the upload of its folder)" : "";
    this.abandon({ class: "error", role: "alert" }, `Upload failed: ${explain(error)}${rest}`);
    // Without space, a quorum or a token, each further file would fail in the same way.
    if (![401, 503, 507].some((status) => hasStatus(error, status))) return;
    for (const upload of this.batch.uploads) {
      if (pending.has(upload)) upload.abandon({ class: "muted" }, "Not uploaded");
    }
  }

  /**
   * Cancels the upload, and leaves a row that says why.
   * @param {Record<string, string>} attributes @param {string} text
   */
  abandon(attributes, text) {
    const next = this.row.nextSibling;
    this.cancel();
    this.row.replaceChildren(this.name, html("span", attributes, text));
    rows.insertBefore(this.row, next);
    abandoned.add(this);
  }

  /** Takes an abandoned upload out of the account, since it is being repeated. */
  forget() {
    abandoned.delete(this);
    this.row.remove();
    total.files -= this.files;
    total.filesStored -= this.filesStored;
    total.bytes -= this.bytes;
    total.bytesDone -= this.bytesDone;
  }

  async run() {
    await this.counted;
    try {
      if (!this.isCancelled) await checkFolder(this.batch.folder, this.batch.root);
      for (const { path, file } of this.parts) {
        if (this.isCancelled) return;
        const key = this.batch.folder + format.bytesOf(path);
        this.name.textContent = format.key(format.bytesOf(path));
        if (file) await this.send(key, file);
        else await createFolder(key, this.batch.root);
      }
      this.end();
    } catch (error) {
      this.fail(error);
    }
  }

  /** @param {Bytes} key @param {File} file */
  async send(key, file) {
    const before = this.bytesDone;
    /** @param {number} sent */
    const onProgress = (sent) => {
      if (!this.isCancelled) this.advanceTo(before + sent);
    };
    onProgress(0);
    const old = await stat(key);
    if (this.isCancelled) return;
    if (old && old.type && this.batch.choice !== "Skip all") {
      throw new Error(`${format.key(key)} is a ${old.type}; delete it first`);
    }
    if (!old || await this.batch.confirmReplace(key)) {
      const options = { body: file, onProgress, signal: this.controller.signal };
      await storeFile(key, Boolean(old), options);
      this.filesStored++;
      total.filesStored++;
    }
    onProgress(file.size);
  }
}

/**
 * @param {Bytes} root the token's prefix
 * @param {() => Bytes | null} destination the folder that takes uploads now, if any
 * @param {(keys: Bytes[]) => void} onChange called with the result of each batch
 */
export function startUploads(root, destination, onChange) {
  let queue = Promise.resolve();
  /** @param {Source[]} sources */
  const enqueue = (sources) => {
    const folder = destination();
    if (folder === null) return;
    if (pending.size === 0) clearPanel();
    const batch = new Batch(sources, folder, root);
    panel.hidden = false;
    renderTotal();
    queue = queue.then(async () => {
      onChange(await batch.run());
    });
  };

  acceptDrops(() => destination() !== null, enqueue);
  acceptPicks("upload", "picker", enqueue);
  acceptPicks("upload-folder", "folder-picker", enqueue);
  closeButton.addEventListener("click", () => pending.size > 0 ? cancelAll() : clearPanel());
}
