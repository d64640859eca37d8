// sources.js - the files and folders that the user drops on the page, or chooses in a picker.
import { byId, inputById } from "./dom.js";

/**
 * @typedef {{path: string, file?: File}} Part a folder has no `file`, and its path ends in "/"
 * @typedef {object} Source one file, or one folder with its contents
 * @property {string} name the path of its first part
 * @property {Iterable<Part> | AsyncIterable<Part>} parts each folder precedes its contents
 * @property {boolean} [lacksEmptyFolders] the browser does not tell whether there are any
 */

const card = byId("keys-card");

/** @param {FileSystemEntry} entry @returns {AsyncGenerator<Part>} */
async function* walk(entry, folder = "") {
  const path = folder + entry.name;
  /** @type {(call: (done: (result: any) => void, fail: ErrorCallback) => void) => Promise<any>} */
  const read = (call) => new Promise((resolve, reject) =>
    call(resolve, ({ message }) => reject(new Error(`cannot read ${path}: ${message}`))));
  if (entry.isFile) {
    const fileEntry = /** @type {FileSystemFileEntry} */ (entry);
    yield { path, file: await read((done, fail) => fileEntry.file(done, fail)) };
    return;
  }
  yield { path: `${path}/` };
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  let children;
  do {
    children = await read((done, fail) => reader.readEntries(done, fail));
    for (const child of children) yield* walk(child, `${path}/`);
  } while (children.length > 0);
}

/** @param {File | FileSystemEntry} chosen @returns {Source} */
function sourceOf(chosen) {
  const { name } = chosen;
  if (chosen instanceof File) return { name, parts: [{ path: name, file: chosen }] };
  return { name: chosen.isFile ? name : `${name}/`, parts: walk(chosen) };
}

/**
 * A folder picker lists only files, so the folders follow from their paths.
 * @param {File[]} files @returns {Source}
 */
function sourceOfFolder(files) {
  /** @type {Map<string, Part>} */
  const byPath = new Map();
  for (const file of files) {
    let path = "";
    for (const name of file.webkitRelativePath.match(/[^/]+\/?/g) || [file.name]) {
      path += name;
      byPath.set(path, name.endsWith("/") ? { path } : { path, file });
    }
  }
  const parts = [...byPath.values()];
  return { name: parts[0].path, parts, lacksEmptyFolders: true };
}

/** @param {() => boolean} isAllowed @param {(sources: Source[]) => void} onDrop */
export function acceptDrops(isAllowed, onDrop) {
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
      (item) => item.webkitGetAsEntry() || item.getAsFile() || []).map(sourceOf));
  });
}

/** @param {string} buttonId @param {string} pickerId @param {(sources: Source[]) => void} onPick */
export function acceptPicks(buttonId, pickerId, onPick) {
  const picker = inputById(pickerId);
  byId(buttonId).addEventListener("click", () => picker.click());
  picker.addEventListener("change", () => {
    const files = [...picker.files || []];
    if (files.length === 0) return;
    onPick(picker.webkitdirectory ? [sourceOfFolder(files)] : files.map(sourceOf));
    picker.value = ""; // so that the same file can be chosen again
  });
}
