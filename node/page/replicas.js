// replicas.js - table cells that name the nodes which store a key.
import { explain, get } from "./api.js";
import { html, hue } from "./dom.js";
import { fitsInPath } from "./files.js";
import * as format from "./format.js";

// Cells load one at a time and only while in view, so a long list does not delay other requests.
let queue = Promise.resolve();

/** @param {format.Bytes} key @param {string[]} nodeIds */
async function badges(key, nodeIds) {
  if (!fitsInPath(key)) return [format.UNKNOWN];
  /** @type {{replicas: {id: string}[]}} */
  const { replicas } = await get(`replicas/${format.percentEncode(key)}`);
  return replicas.map(({ id }) => html("span", { class: `node ${hue(nodeIds.indexOf(id))}` }, id));
}

/** @param {format.Bytes} key @param {string[]} nodeIds by node index */
export function replicasCell(key, nodeIds) {
  const cell = html("td", { class: "replicas" });
  let isInView = false;
  const observer = new IntersectionObserver((changes) => {
    isInView = changes[changes.length - 1].isIntersecting;
    queue = queue.then(async () => {
      if (!isInView || cell.hasChildNodes()) return;
      observer.disconnect();
      cell.append(...await badges(key, nodeIds).catch((error) => [explain(error)]));
      cell.setAttribute("title", [...cell.childNodes].map((node) => node.textContent).join(", "));
    });
  });
  observer.observe(cell);
  return cell;
}
