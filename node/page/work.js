// work.js - the uploads and deletions under way, which end if the page is left.

/** @type {Set<object>} */
export const underWay = new Set();

window.addEventListener("beforeunload", (event) => {
  if (underWay.size > 0) event.preventDefault();
});
