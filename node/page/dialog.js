// dialog.js - modal dialogs.
import { button, byId, html } from "./dom.js";

/** @typedef {import("./dom.js").Child} Child */

const dashboard = byId("dashboard"); // signing out removes it, and the dialogs with it

/**
 * Shows a dialog until the user chooses. The first choice must be harmless: Escape selects it, and
 * it has the focus unless the content has a control. Enter in a field selects the last.
 * @param {string} title
 * @param {Child[]} content
 * @param {string[]} choices
 * @param {"primary" | "danger" | ""} style of the last choice
 * @returns {Promise<string>} the choice
 */
export async function ask(title, content, choices, style = "") {
  const last = choices[choices.length - 1];
  const dialog = /** @type {HTMLDialogElement} */ (
    html("dialog", { class: "card", "aria-label": title }));
  dialog.append(html("form", {}, html("h2", {}, title), ...content,
    html("div", { class: "buttons" },
      ...choices.slice(0, -1).map((choice) => button({}, choice, () => dialog.close(choice))),
      html("button", { class: style }, last))));
  dialog.addEventListener("submit", (event) => {
    event.preventDefault();
    dialog.close(last);
  });
  dashboard.append(dialog);
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  dialog.remove();
  return dialog.returnValue || choices[0];
}

/**
 * Resolves to the name of a file or folder, or to "" if the user cancels.
 * @param {string} title @param {string} verb the label of the button
 */
export async function askForName(title, verb, value = "") {
  const field = /** @type {HTMLInputElement} */ (html("input", {
    "aria-label": "Name", placeholder: "Name", required: "", autocomplete: "off", value,
    pattern: String.raw`(?!\.\.?$)[^\/]+`, title: "A name without slashes, other than . and ..",
  }));
  const choice = ask(title, [field], ["Cancel", verb], "primary");
  const dot = value.lastIndexOf(".");
  field.setSelectionRange(0, dot > 0 ? dot : value.length); // typing keeps the extension
  return await choice === verb ? field.value : "";
}
