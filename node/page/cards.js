// cards.js - keeps a card of the Status view up to date, or says on it why that fails.
import { explain } from "./api.js";
import { byId, update } from "./dom.js";

/**
 * A card that is hidden for lack of rows appears with an error, since it may have rows after all.
 * @param {string} name of the elements NAME, which has the rows, NAME-card and NAME-error
 * @param {number} pauseMs
 * @param {() => Promise<void>} load fetches and renders the card
 * @param {() => void} onResult called after each attempt; see hasFailed()
 */
export async function pollCard(name, pauseMs, load, onResult = () => {}) {
  const [rows, card, failure] = [name, `${name}-card`, `${name}-error`].map(byId);
  while (card.isConnected) { // until a sign-out
    try {
      await load();
      update(failure);
    } catch (error) {
      const stale = rows.hasChildNodes() ? "These rows may be out of date. " : "";
      update(failure, `${stale}Cannot list the ${name}: ${explain(error)}`);
      card.hidden = false;
    }
    if (card.isConnected) onResult();
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}

/** @param {string} name as for pollCard() */
export const hasFailed = (name) => byId(`${name}-error`).hasChildNodes();
