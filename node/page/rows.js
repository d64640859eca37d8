// rows.js - the rows of the Files view, with their selection and the keyboard's focus.
import { hasDialog } from "./dialog.js";
import { byId, html, inputById, isTyping } from "./dom.js";

/**
 * @typedef {import("./format.js").Bytes} Bytes
 * @typedef {import("./listing.js").Item} Item
 * @typedef {{item: Item, element: Element}} Row
 */

const [card, body, crumbs] = ["keys-card", "keys", "crumbs"].map(byId);
const selectAll = inputById("select-all");

/** @param {Element} row */
const controlsOf = (row) => /** @type {HTMLElement[]} */ (
  [...row.querySelectorAll("a, button, input")]);

/** @param {Element} row @param {number} index */
function setTabIndex(row, index) {
  for (const control of controlsOf(row)) control.tabIndex = index;
}

/**
 * Focuses the row's control of this class, or else its link, or else its first.
 * @param {Element} row @param {string} kind @param {FocusOptions} [options]
 */
function focusIn(row, kind, options) {
  const controls = controlsOf(row);
  const same = controls.find(({ className }) => className === kind);
  (same || row.querySelector("a") || controls[0]).focus(options);
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const control = /** @type {Element} */ (event.target);
  const row = control.closest("tr");
  if (!row || event.altKey || !["ArrowUp", "ArrowDown"].includes(event.key)) return;
  const next = event.key === "ArrowUp" ? row.previousElementSibling : row.nextElementSibling;
  event.preventDefault();
  if (next) focusIn(next, control.className);
}

export class Rows {
  /**
   * @param {(item: Item) => Element[]} cellsOf
   * @param {(count: number) => void} onSelect
   * @param {(items: Item[]) => void} onDelete for the Delete key
   */
  constructor(cellsOf, onSelect, onDelete) {
    this.cellsOf = cellsOf;
    this.onSelect = onSelect;
    /** @type {Map<Bytes, Row>} in the order shown */
    this.rows = new Map();
    /** @type {HTMLInputElement | null} where a range that is selected with Shift begins */
    this.anchor = null;
    /** @type {Element | null} the only row that Tab visits; the arrow keys lead to the others */
    this.current = null;
    body.addEventListener("focusin", ({ target }) =>
      this.setCurrent(/** @type {Element} */ (target).closest("tr")));
    body.addEventListener("keydown", onKey);
    document.addEventListener("keydown", ({ key }) => {
      if (key !== "Delete" || !card.isConnected || card.hidden || isTyping() || hasDialog()) return;
      if (this.selected().length > 0) onDelete(this.selected());
    });
    body.addEventListener("click", ({ target, shiftKey }) => {
      if (target instanceof HTMLInputElement) this.toggle(target, shiftKey);
    });
    selectAll.addEventListener("click", () => {
      for (const box of body.querySelectorAll("input")) box.checked = selectAll.checked;
      this.reportSelection();
    });
  }

  /** @param {Element | null} row */
  setCurrent(row) {
    if (this.current) setTabIndex(this.current, -1);
    if (row) setTabIndex(row, 0);
    this.current = row;
  }

  /** @param {HTMLInputElement} box @param {boolean} isRange */
  toggle(box, isRange) {
    if (isRange && this.anchor && this.anchor.isConnected) {
      const boxes = [...body.querySelectorAll("input")];
      const ends = [boxes.indexOf(this.anchor), boxes.indexOf(box)];
      for (let i = Math.min(...ends); i <= Math.max(...ends); i++) boxes[i].checked = box.checked;
    }
    this.anchor = box;
    this.reportSelection();
  }

  selected() {
    return [...this.rows.values()].filter(({ element }) => element.querySelector(":checked"))
      .map(({ item }) => item);
  }

  reportSelection() {
    const count = this.selected().length;
    selectAll.checked = count > 0 && count === body.querySelectorAll("input").length;
    selectAll.indeterminate = count > 0 && !selectAll.checked;
    this.onSelect(count);
  }

  /** @param {Item} item @returns {Row} */
  rowOf(item) {
    const old = this.rows.get(item.key);
    if (old && JSON.stringify(old.item) === JSON.stringify(item)) return old;
    const element = html("tr", {}, ...this.cellsOf(item));
    setTabIndex(element, -1);
    return { item, element };
  }

  /**
   * Leaves unchanged rows alone, which keeps the scroll position and the selection. If the row with
   * the focus goes, the next one gets the focus.
   * @param {Item[]} items
   */
  show(items) {
    const [old, focused] = [[...this.rows.values()], document.activeElement];
    const index = old.findIndex(({ element }) => element.contains(focused));
    this.rows = new Map(items.map((item) => [item.key, this.rowOf(item)]));
    for (const row of old) if (this.rows.get(row.item.key) !== row) row.element.remove();
    let next = body.firstElementChild;
    for (const { element } of this.rows.values()) {
      if (element === next) next = element.nextElementSibling;
      else body.insertBefore(element, next);
    }
    this.reportSelection();
    if (!body.contains(this.current)) this.setCurrent(body.firstElementChild);

    if (index < 0 || !focused || focused.isConnected) return;
    const successor = old.slice(index).map(({ item }) => this.rows.get(item.key)).find(Boolean);
    const row = successor ? successor.element : body.lastElementChild;
    if (row) focusIn(row, focused.className, { preventScroll: true });
    else crumbs.focus();
  }

  /** @param {Bytes} key @param {FocusOptions} [options] */
  focus(key, options) {
    const row = this.rows.get(key);
    if (row) focusIn(row.element, "", options);
  }

  /** @param {Set<Bytes>} keys */
  highlight(keys) {
    for (const [key, { element }] of this.rows) element.classList.toggle("new", keys.has(key));
  }
}
