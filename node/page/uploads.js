// uploads.js - uploads dropped or chosen files and folders, and shows their progress.
//
// Files are sent one at a time, which leaves the browser's other connections to the status polls.
import { explain } from "./api.js";
import { ask } from "./dialog.js";
import { button, byId, html, inputById } from "./dom.js";
import { createFolder, stat, storeFile } from "./files.js";
import * as format from "./format.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {File | FileSystemEntry} Source
 */

const [card, rows, picker] = [byId("keys-card"), byId("uploads"), inputById("picker")];

/**
 * Yields a source and all that is in it. A folder has no `file`, and precedes its contents.
 * @param {Source} source @param {Bytes} folder
 * @returns {AsyncGenerator<{key: Bytes, file?: File}>}
 */
async function* walk(source, folder) {
  const key = folder + format.bytesOf(source.name);
  if (source instanceof File) {
    yield { key, file: source };
  } else if (source.isFile) {
    const entry = /** @type {FileSystemFileEntry} */ (source);
    yield { key, file: await new Promise((resolve, reject) => entry.file(resolve, reject)) };
  } else {
    yield { key: `${key}/` };
    const reader = /** @type {FileSystemDirectoryEntry} */ (source).createReader();
    let entries;
    do {
      entries = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
      for (const entry of entries) yield* walk(entry, `${key}/`);
    } while (entries.length > 0);
  }
}

/** What was dropped or chosen at once. */
class Batch {
  /** @param {Bytes} folder */
  constructor(folder) {
    this.folder = folder;
    this.choice = ""; // the user's latest about an existing file
  }

  /** @param {Bytes} key */
  async confirmReplace(key) {
    if (!this.choice.endsWith(" all")) {
      this.choice = await ask(`Replace ${format.key(key)}?`,
        [html("p", {}, "A file of this name already exists.")],
        ["Skip", "Skip all", "Replace all", "Replace"], "danger");
    }
    return this.choice.startsWith("Replace");
  }
}

/** One file, or one folder with its contents. */
class Upload {
  /** @param {Source} source @param {Batch} batch */
  constructor(source, batch) {
    const name = format.key(format.bytesOf(source.name));
    this.source = source;
    this.batch = batch;
    this.cancel = new AbortController();
    this.status = html("span", { class: "muted" }, "Waiting");
    this.bar = html("progress", { "aria-label": `Upload of ${name}`, value: 0 });
    this.button = button({ class: "link" }, "Cancel", () => this.close());
    this.row = html("li", {}, html("bdi", {}, name), this.status, this.button, this.bar);
    rows.append(this.row);
  }

  close() {
    this.cancel.abort();
    this.row.remove();
  }

  /** Resolves to false if the upload has failed; its row then says why. */
  async run() {
    try {
      await this.send();
      this.status.textContent = "Done";
      return true;
    } catch (error) {
      this.status.replaceWith(
        html("span", { class: "error", role: "alert" }, `Upload failed: ${explain(error)}`));
      return false;
    } finally {
      this.button.textContent = "Dismiss";
      this.bar.remove();
    }
  }

  async send() {
    const { signal } = this.cancel;
    const items = [];
    for await (const item of walk(this.source, this.batch.folder)) {
      if (signal.aborted) return;
      items.push(item);
    }
    const total = items.reduce((sum, { file }) => sum + (file ? file.size : 0), 0);
    let done = 0;
    /** @param {number} sent of the current file */
    const onProgress = (sent) => {
      this.status.textContent = `${format.bytes(done + sent)} of ${format.bytes(total)}`;
      this.bar.setAttribute("value", String((done + sent) / (total || 1)));
    };
    for (const { key, file } of items) {
      if (signal.aborted) return;
      onProgress(0);
      if (!file) {
        await createFolder(key);
        continue;
      }
      const exists = Boolean(await stat(key));
      if (!exists || await this.batch.confirmReplace(key)) {
        await storeFile(key, exists, { body: file, onProgress, signal });
      }
      done += file.size;
    }
  }
}

/** @param {() => boolean} isAllowed @param {(sources: Source[]) => void} onDrop */
function acceptDrops(isAllowed, onDrop) {
  // The whole window takes drops. Otherwise a near miss would make the browser open the file.
  window.addEventListener("dragover", (event) => {
    if (!event.dataTransfer || !event.dataTransfer.types.includes("Files")) return;
    event.preventDefault();
    event.dataTransfer.dropEffect = isAllowed() ? "copy" : "none";
    card.classList.toggle("dropping", isAllowed());
  });
  window.addEventListener("dragleave", () => card.classList.remove("dropping"));
  window.addEventListener("drop", (event) => {
    if (!event.dataTransfer || !event.dataTransfer.types.includes("Files")) return;
    event.preventDefault();
    card.classList.remove("dropping");
    onDrop([...event.dataTransfer.items].flatMap(
      (item) => item.webkitGetAsEntry() || item.getAsFile() || []));
  });
}

/**
 * @param {() => Bytes | null} destination the folder that takes uploads now, if any
 * @param {(folder: Bytes) => void} onChange called when the uploads of a batch have ended
 */
export function startUploads(destination, onChange) {
  let queue = Promise.resolve();
  /** @param {Source[]} sources */
  const enqueue = (sources) => {
    const folder = destination();
    if (folder === null) return;
    const batch = new Batch(folder);
    const uploads = sources.map((source) => new Upload(source, batch));
    rows.scrollIntoView({ block: "nearest" });
    queue = queue.then(async () => {
      const finished = [];
      for (const upload of uploads) if (await upload.run()) finished.push(upload);
      for (const upload of finished) upload.close();
      onChange(folder);
    });
  };

  acceptDrops(() => destination() !== null, enqueue);
  byId("upload").addEventListener("click", () => picker.click());
  picker.addEventListener("change", () => {
    enqueue([...picker.files || []]);
    picker.value = ""; // so that the same file can be chosen again
  });
  window.addEventListener("beforeunload", (event) => {
    if (document.querySelector("#uploads progress")) event.preventDefault();
  });
}
