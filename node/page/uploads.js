// uploads.js - uploads dropped or chosen files and folders, and shows their progress.
//
// Files are sent one at a time, which leaves the browser's other connections to the status polls.
import { explain, hasStatus } from "./api.js";
import { ask, isUserBusy } from "./dialog.js";
import { button, byId, html, isTyping, update } from "./dom.js";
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

const BUSY_POLL_MS = 250;

/** @type {Set<Upload>} those that wait or run */
const pending = new Set();
/** @type {Set<Upload>} those that have ended, and whose row says what did not go as asked */
const reported = new Set();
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
  reported.clear();
  rows.replaceChildren();
  hint.hidden = panel.hidden = true;
}

function cancelAll() {
  for (const upload of pending) upload.cancel();
}

function leaveField() {
  if (isTyping()) /** @type {HTMLElement} */ (document.activeElement).blur();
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

  /** @param {Bytes} key @param {Upload} upload */
  async confirmReplace(key, upload) {
    if (!this.choice.endsWith(" all")) {
      await upload.awaitAttention();
      if (upload.isCancelled) return false;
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

/** The upload of one source. Its row goes away at the end, unless it has something to report. */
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
    this.isStoring = false; // only the node's response can tell what a cancellation achieves
    /** @type {Bytes[]} the paths of the files that exist, and were left alone */
    this.skipped = [];
    this.source = source.name;
    this.controller = new AbortController();
    this.name = html("bdi", {}, format.key(format.bytesOf(source.name)));
    this.status = html("span", { class: "muted" }, "Waiting");
    this.row = html("li", {}, this.name, this.status,
      button({ class: "link" }, "Cancel", () => this.cancel()));
    rows.append(this.row);
    for (const earlier of reported) if (earlier.key === this.key) earlier.forget();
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

  /** @param {Element[]} report about the current file; it stays in the row */
  end(...report) {
    if (!pending.delete(this)) return;
    underWay.delete(this);
    this.controller.abort();
    this.advanceTo(this.bytes);
    if (report.length === 0) this.name.textContent = format.key(format.bytesOf(this.source));
    if (this.skipped.length > 0) report.push(this.listSkipped());
    if (report.length === 0) {
      this.row.remove();
      return;
    }
    this.row.replaceChildren(this.name, ...report);
    reported.add(this);
  }

  listSkipped() {
    if (!this.source.endsWith("/")) return html("span", { class: "muted" }, "Skipped: it exists");
    return html("details", { class: "muted" },
      html("summary", {}, `Skipped ${format.count(this.skipped.length, "existing file")}`),
      html("bdi", {}, this.skipped.map(format.key).join("\n")));
  }

  cancel() {
    this.controller.abort();
    if (this.isStoring) this.status.textContent = "Cancelling, unless it is too late…";
    else this.end();
  }

  /** @param {unknown} error */
  fail(error) {
    if (!pending.has(this)) return;
    const rest = this.parts.length > 1 ? " (this ends the upload of its folder)" : "";
    const text = `Upload failed: ${explain(error)}${rest}`;
    this.end(html("span", { class: "error", role: "alert" }, text));
    // Without space, a quorum or a token, each further file would fail in the same way.
    if (![401, 503, 507].some((status) => hasStatus(error, status))) return;
    for (const upload of this.batch.uploads) {
      upload.end(html("span", { class: "muted" }, "Not uploaded"));
    }
  }

  /** Holds a question back while the user is busy with something else. */
  async awaitAttention() {
    if (!isUserBusy()) return;
    this.status.replaceChildren("It exists. ", button({ class: "link" }, "Decide", leaveField));
    while (isUserBusy() && !this.isCancelled) {
      await new Promise((resolve) => setTimeout(resolve, BUSY_POLL_MS));
    }
  }

  /** Takes a reported upload out of the account, since it is being repeated. */
  forget() {
    reported.delete(this);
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
    if (!old || await this.batch.confirmReplace(key, this)) {
      await this.store(key, file, old, onProgress);
    } else {
      this.skipped.push(key.slice(this.batch.folder.length));
    }
    onProgress(file.size);
  }

  /**
   * @param {Bytes} key @param {File} file @param {import("./files.js").Entry | undefined} old
   * @param {(bytesSent: number) => void} onProgress
   */
  async store(key, file, old, onProgress) {
    const { signal } = this.controller;
    this.isStoring = true;
    const isStored = await storeFile(key, file, old, { onProgress, signal });
    this.isStoring = false;
    this.filesStored += Number(isStored);
    total.filesStored += Number(isStored);
    if (!this.isCancelled) return;
    const text = `Too late to cancel: the file was ${old ? "replaced" : "stored"}`;
    this.end(...isStored ? [html("span", { class: "error", role: "alert" }, text)] : []);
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
    leaveField(); // a drop leaves the focus where it is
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
