// views.js - switches between the views Status and Files, as the URL says.
import { closeDialogs } from "./dialog.js";
import { byId } from "./dom.js";
import * as format from "./format.js";
import { placeOf, urlOf } from "./places.js";
import { pollSnapshots, renderSnapshotChoice } from "./snapshots.js";
import { countDirectoriesOnce, renderFolderQuota, startUsage } from "./usage.js";

const [status, statusTab, filesTab] = ["status-view", "status-tab", "files-tab"].map(byId);

/** @param {import("./keys.js").KeyBrowser} browser */
function showView(browser) {
  if (!status.isConnected) return; // signed out
  // A token with a prefix belongs to someone who has come for the files.
  const place = placeOf(location.hash || (browser.root ? "#files" : "#status"));
  closeDialogs();
  browser.leave();
  status.hidden = byId("problems").hidden = Boolean(place);
  statusTab.setAttribute("aria-current", place ? "false" : "page");
  filesTab.setAttribute("aria-current", place ? "page" : "false");
  if (place) {
    browser.open(place);
    filesTab.setAttribute("href", browser.url);
    document.title = `${format.key(browser.place.prefix) || "Files"} · kvfs`;
    renderSnapshotChoice();
    renderFolderQuota();
  } else {
    document.title = "kvfs";
    scrollTo(0, 0);
    countDirectoriesOnce();
  }
}

/** @param {import("./keys.js").KeyBrowser} browser */
export function startViews(browser) {
  history.scrollRestoration = "manual"; // the browser would scroll before the rows are loaded
  byId("tabs").hidden = byId("dashboard").hidden = false;
  browser.start();
  pollSnapshots();
  startUsage();
  // The URL may be left over from another token.
  const { prefix } = placeOf(location.hash) || { prefix: "" };
  if (!prefix.startsWith(browser.root) && !browser.root.startsWith(prefix)) {
    history.replaceState(null, "", urlOf(browser.root));
  }
  window.addEventListener("hashchange", () => showView(browser));
  showView(browser);
}
