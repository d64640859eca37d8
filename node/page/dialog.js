// dialog.js - modal dialogs.
import { button, byId, html, swallow } from "./dom.js";
import { nameProblem } from "./files.js";
import * as format from "./format.js";

/** @typedef {import("./dom.js").Child} Child */

const dashboard = byId("dashboard"); // signing out removes it, and the dialogs with it
const READING_MS = 600;

/**
 * A dialog may open under a finger or a key that is about to press again. So it takes no answer
 * until it has been on the screen for a moment without a press, or the user types or tabs in it.
 * @param {HTMLDialogElement} dialog
 */
function awaitReading(dialog) {
  const choices = /** @type {Element} */ (dialog.querySelector(".buttons"));
  let timer = 0;
  const accept = () => choices.removeAttribute("aria-disabled");
  const wait = () => {
    clearTimeout(timer);
    timer = setTimeout(accept, READING_MS);
  };
  choices.setAttribute("aria-disabled", "true");
  requestAnimationFrame(wait); // which a hidden tab postpones
  dialog.addEventListener("input", accept);
  dialog.addEventListener("keydown", (event) => {
    if (event.key === "Tab") accept();
    if (event.repeat && event.key === "Enter") swallow(event);
  });
  dialog.addEventListener("click", (event) => {
    if (!choices.hasAttribute("aria-disabled")) return;
    swallow(event);
    wait();
  }, { capture: true });
}

/** Gives each open dialog its harmless answer. */
export function closeDialogs() {
  for (const dialog of dashboard.querySelectorAll("dialog")) dialog.close();
}

/**
 * Shows a dialog until the user chooses. The first choice must be harmless: Escape selects it, and
 * it has the focus unless the content has a control. Enter in a field selects the last.
 * @param {string} title
 * @param {Child[]} content
 * @param {string[]} choices
 * @param {"primary" | "danger" | ""} style of the last choice
 * @param {() => boolean} isValid asked before the last choice is taken
 * @returns {Promise<string>} the choice
 */
export async function ask(title, content, choices, style = "", isValid = () => true) {
  const last = choices[choices.length - 1];
  const dialog = /** @type {HTMLDialogElement} */ (
    html("dialog", { class: "card", "aria-label": title }));
  dialog.append(html("form", {}, html("h2", {}, title), ...content,
    html("div", { class: "buttons" },
      ...choices.slice(0, -1).map((choice) => button({}, choice, () => dialog.close(choice))),
      html("button", { class: style }, last))));
  dialog.addEventListener("submit", (event) => {
    event.preventDefault();
    if (isValid()) dialog.close(last);
  });
  awaitReading(dialog);
  dashboard.append(dialog);
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  dialog.remove();
  return dialog.returnValue || choices[0];
}

/**
 * Resolves to the name of a file or folder, or to "" if the user cancels.
 * @param {string} title @param {string} verb the label of the button @param {format.Bytes} old
 * @returns {Promise<format.Bytes>}
 */
export async function askForName(title, verb, old = "") {
  const value = format.editable(old);
  const field = /** @type {HTMLInputElement} */ (html("input",
    { "aria-label": "Name", placeholder: "Name", autocomplete: "off", value }));
  const problem = html("p", { class: "error", role: "alert" });
  const choice = ask(title, [field, problem], ["Cancel", verb], "primary", () => {
    const cause = nameProblem(format.bytesOfEditable(field.value));
    problem.textContent = cause && `${format.sentence(cause)}.`;
    return !cause;
  });
  const dot = value.lastIndexOf(".");
  field.setSelectionRange(0, dot > 0 ? dot : value.length); // typing keeps the extension
  return await choice === verb ? format.bytesOfEditable(field.value) : "";
}
