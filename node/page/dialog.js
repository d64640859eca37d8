// dialog.js - modal dialogs.
import { explain } from "./api.js";
import { button, byId, html, isTyping, swallow } from "./dom.js";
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

export const hasDialog = () => Boolean(dashboard.querySelector("dialog"));

/** True while a question that the user has not asked for would catch input meant for elsewhere. */
export const isUserBusy = () => hasDialog() || isTyping() || dashboard.matches(":active");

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
 * @param {() => Promise<boolean>} [submit] runs for the last choice; false keeps the dialog open
 * @returns {Promise<string>} the choice
 */
export async function ask(title, content, choices, style = "", submit = undefined) {
  const last = choices[choices.length - 1];
  const dialog = /** @type {HTMLDialogElement} */ (
    html("dialog", { class: "card", "aria-label": title }));
  dialog.append(html("form", {}, html("h2", {}, title), ...content,
    html("div", { class: "buttons" },
      ...choices.slice(0, -1).map((choice) => button({}, choice, () => dialog.close(choice))),
      html("button", { class: style }, last))));
  dialog.addEventListener("submit", async (event) => {
    event.preventDefault();
    if (dialog.hasAttribute("aria-busy")) return;
    dialog.setAttribute("aria-busy", "true");
    if (!submit || await submit()) dialog.close(last);
    dialog.removeAttribute("aria-busy");
  });
  awaitReading(dialog);
  dashboard.append(dialog);
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  dialog.remove();
  return dialog.returnValue || choices[0];
}

/**
 * Asks for the name of a file or folder until one works. Resolves to it, or to "" if the user
 * cancels. An attempt that is under way then still decides the result, which may be its error.
 * @param {{title: string, verb: string, what: string, old?: format.Bytes}} question
 *   verb labels the button, and what completes "Cannot ..."
 * @param {(name: format.Bytes) => Promise<void>} apply
 * @returns {Promise<format.Bytes>}
 */
export async function askForName({ title, verb, what, old = "" }, apply) {
  const value = format.editable(old);
  const field = /** @type {HTMLInputElement} */ (html("input",
    { "aria-label": "Name", placeholder: "Name", autocomplete: "off", value }));
  const problem = html("p", { class: "error", role: "alert" });
  let result = Promise.resolve("");
  const closed = ask(title, [field, problem], ["Cancel", verb], "primary", async () => {
    const name = format.bytesOfEditable(field.value);
    const cause = nameProblem(name);
    problem.textContent = cause && `${format.sentence(cause)}.`;
    if (cause || name === old) return !cause;
    try {
      result = apply(name).then(() => name);
      await result;
      return true;
    } catch (error) {
      result = Promise.resolve("");
      problem.textContent = `Cannot ${what}: ${explain(error)}`;
      field.focus();
      return false;
    }
  });
  const dot = value.lastIndexOf(".");
  field.setSelectionRange(0, dot > 0 ? dot : value.length); // typing keeps the extension
  await closed;
  return result;
}
