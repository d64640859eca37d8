// session.js - signing in and out.
import { getToken, setToken } from "./api.js";
import { ask } from "./dialog.js";
import { byId, html, inputById, onSubmit, update } from "./dom.js";
import { underWay } from "./work.js";

/**
 * Reloads, so that nothing fetched with another token stays.
 * @param {string} token
 */
function switchToken(token) {
  underWay.clear();
  setToken(token);
  location.reload();
}

/**
 * Returns why the text cannot be a token, or "".
 * @param {string} text
 */
function tokenProblem(text) {
  const odd = text.search(/[^!-~]/);
  if (!text) return "Paste a token.";
  if (/^(authorization:\s*)?bearer\s/i.test(text)) return "Paste only what follows Bearer.";
  return odd < 0 ? "" : `Character ${odd + 1} is a space or is not ASCII. Paste only the token.`;
}

function signIn() {
  const token = inputById("token").value.trim();
  update(byId("sign-in-error"), tokenProblem(token));
  if (!tokenProblem(token)) switchToken(token);
}

async function signOut() {
  const warning = html("p", {}, "An upload or a deletion is under way. Signing out ends it.");
  if (underWay.size > 0 &&
      await ask("Sign out?", [warning], ["Stay", "Sign out"], "danger") === "Stay") return;
  history.replaceState(null, "", location.pathname);
  switchToken("");
}

/** Removes all that the last token has fetched. */
export function askForToken() {
  update(byId("sign-in-error"), getToken() && "The token is wrong or has been revoked.");
  setToken("");
  byId("dashboard").remove();
  byId("tabs").hidden = byId("sign-out").hidden = true;
  byId("sign-in").hidden = false;
  document.title = "Signed out · kvfs"; // it may name a folder
  byId("token").focus();
}

export function startSession() {
  onSubmit("sign-in", signIn);
  byId("sign-out").addEventListener("click", signOut);
  byId("sign-out").hidden = !getToken();
}
