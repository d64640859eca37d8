// views.js - switches between the views Status, Files and a folder's usage, as the URL says.
import { closeDialogs } from "./dialog.js";
import { byId } from "./dom.js";
import * as format from "./format.js";
import { placeOf, urlOf, usagePrefixOf } from "./places.js";
import { pollQuotas, renderFolderQuota } from "./quotas.js";
import { pollSnapshots, renderSnapshotChoice } from "./snapshots.js";
import { UsageCard } from "./usage.js";

const [status, statusTab, filesTab, usageCard] =
  ["status-view", "status-tab", "files-tab", "usage-card"].map(byId);

/** @param {import("./keys.js").KeyBrowser} browser @param {UsageCard} usage */
function showView(browser, usage) {
  if (!status.isConnected) return; // signed out
  // A token with a prefix belongs to someone who has come for the files.
  const place = placeOf(location.hash || (browser.root ? "#files" : "#status"));
  const measured = usagePrefixOf(location.hash);
  closeDialogs();
  browser.leave();
  status.hidden = byId("problems").hidden = Boolean(place) || measured !== null;
  statusTab.setAttribute("aria-current", status.hidden ? "false" : "page");
  filesTab.setAttribute("aria-current", place ? "page" : "false");
  // The card of the Status view becomes a view of its own.
  (measured === null ? byId("quotas-card") : status).after(usageCard);
  if (place) {
    browser.open(place);
    filesTab.setAttribute("href", browser.url);
    document.title = `${format.key(browser.place.prefix) || "Files"} · kvfs`;
    renderSnapshotChoice();
  } else {
    usage.open(measured);
    document.title = status.hidden ? `Usage of ${format.key(usage.prefix) || "/"} · kvfs` : "kvfs";
    scrollTo(0, 0);
  }
  renderFolderQuota();
}

/** @param {import("./keys.js").KeyBrowser} browser */
export function startViews(browser) {
  const usage = new UsageCard(browser.root);
  history.scrollRestoration = "manual"; // the browser would scroll before the rows are loaded
  byId("tabs").hidden = byId("dashboard").hidden = false;
  browser.start();
  pollSnapshots();
  pollQuotas();
  // The URL may be left over from another token.
  const { prefix } = placeOf(location.hash) || { prefix: usagePrefixOf(location.hash) || "" };
  if (!prefix.startsWith(browser.root) && !browser.root.startsWith(prefix)) {
    history.replaceState(null, "", urlOf(browser.root));
  }
  window.addEventListener("hashchange", () => showView(browser, usage));
  showView(browser, usage);
}
