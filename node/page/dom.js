// dom.js - builds and updates elements. Strings always become text, never markup.

/** @typedef {Node | string} Child */

/** @param {string} namespace */
function builder(namespace) {
  /** @param {string} tag @param {Record<string, string | number>} attrs @param {Child[]} content */
  return (tag, attrs, ...content) => {
    const element = document.createElementNS(namespace, tag);
    for (const [name, value] of Object.entries(attrs)) element.setAttribute(name, String(value));
    element.append(...content);
    return element;
  };
}

export const html = builder("http://www.w3.org/1999/xhtml");
export const svg = builder("http://www.w3.org/2000/svg");

/** @param {Record<string, string>} attrs @param {Child} label @param {() => unknown} action */
export function button(attrs, label, action) {
  const element = html("button", { type: "button", ...attrs }, label);
  element.addEventListener("click", action);
  return element;
}

/** @param {string} id */
export function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

/** @param {string} id */
export function inputById(id) {
  return /** @type {HTMLInputElement} */ (byId(id));
}

/** @param {string} id @param {() => void} action */
export function onSubmit(id, action) {
  byId(id).addEventListener("submit", (event) => {
    event.preventDefault();
    action();
  });
}

/** @param {Event} event */
export function swallow(event) {
  event.preventDefault();
  event.stopImmediatePropagation();
}

export function isTyping() {
  return Boolean(document.querySelector("input:not([type=checkbox], [type=file]):focus"));
}

/** The second click of a double click must not reach what the first has put under the pointer. */
export function ignoreStrayClicks() {
  /** @type {EventTarget | null} */
  let first = null;
  window.addEventListener("click", (event) => {
    if (event.detail === 1) first = event.target;
    else if (event.detail > 1 && event.target !== first) swallow(event);
  }, { capture: true });
}

/**
 * Sets an element's content, replacing only what differs, so that a selection or a screen reader's
 * position survives. Not for content with event listeners.
 * @param {Node} parent
 * @param {Child[]} content
 */
export function update(parent, ...content) {
  content.forEach((child, i) => {
    const next = typeof child === "string" ? new Text(child) : child;
    const old = parent.childNodes[i];
    if (!old) parent.appendChild(next);
    else if (old.cloneNode().isEqualNode(next.cloneNode())) update(old, ...next.childNodes);
    else old.replaceWith(next);
  });
  for (const extra of [...parent.childNodes].slice(content.length)) extra.remove();
}

/**
 * Returns the CSS class that colours a node.
 * @param {number} index
 */
export function hue(index) {
  return `hue-${index % 8}`;
}
