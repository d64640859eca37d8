// format.js - numbers and keys for people.

/** @typedef {string} Bytes One character for each byte, since a key need not be UTF-8. */

export const UNKNOWN = "–";

/** @param {number} n */
export function number(n) {
  return n.toLocaleString("en", { maximumFractionDigits: n < 10 ? 1 : 0 });
}

/** @param {number} n @param {string} noun */
export function count(n, noun) {
  return `${number(n)} ${noun}${n === 1 ? "" : "s"}`;
}

/** @param {string} text */
export const sentence = (text) => text[0].toUpperCase() + text.slice(1);

/** @param {number} n */
export function bytes(n) {
  const power = Math.floor(Math.log2(Math.max(n, 1)) / 10);
  return `${number(n / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"][power]}`;
}

/** @param {number} perSecond NaN if unknown */
export function rate(perSecond) {
  return Number.isNaN(perSecond) ? UNKNOWN : `${number(perSecond)}/s`;
}

/** @param {number} us NaN if unknown */
export function latency(us) {
  if (Number.isNaN(us)) return UNKNOWN;
  if (us < 1e3) return `${number(us)} µs`;
  return us < 1e6 ? `${number(us / 1e3)} ms` : `${number(us / 1e6)} s`;
}

/** @param {number} s */
export function duration(s, round = Math.round) {
  /** @type {[number, string][]} */
  const units = [[86400, "day"], [3600, "hour"], [60, "minute"]];
  const [length, unit] = units.find(([seconds]) => s >= 2 * seconds) || [1, "second"];
  return count(round(s / length), unit);
}

/** @param {string} rfc3339 @param {"short" | "medium"} timeStyle "medium" has the seconds */
export function date(rfc3339, timeStyle = "short") {
  return new Date(rfc3339).toLocaleString(undefined, { dateStyle: "medium", timeStyle });
}

/** @param {string} text @returns {Bytes} */
export const bytesOf = (text) => String.fromCharCode(...new TextEncoder().encode(text));

/**
 * Reads a key that JSON has as either NAME or NAME_base64.
 * @param {string} [text] @param {string} [base64] @returns {Bytes}
 */
export const bytesOfField = (text = "", base64 = "") => base64 ? atob(base64) : bytesOf(text);

/** @param {string} c */
const hex = (c) => Number(c.codePointAt(0)).toString(16).padStart(2, "0");

/** @param {Bytes} raw */
export const percentEncode = (raw) => raw.replace(/[^\w-]/g, (c) => `%${hex(c)}`);

/** @param {string} text @returns {Bytes} */
export const percentDecode = (text) =>
  text.replace(/%([\da-f]{2})/gi, (_, digits) => String.fromCharCode(parseInt(digits, 16)));

// Joiners are part of the spelling of emoji and of scripts such as Persian.
const INVISIBLE = /(?!(?<=\P{ASCII})\p{Join_Control}\P{ASCII})[\p{Cc}\p{Cf}]/gu;
const NOT_PLAIN =
  /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^ -~]/g;
const STAND_IN = 0xdc00; // plus a byte: a lone surrogate, which no UTF-8 decodes to

/**
 * Returns text for a field, from which bytesOfEditable() gets every byte back. Line breaks, which a
 * field would drop, and bytes that are not UTF-8 become stand-ins.
 * @param {Bytes} raw
 */
export function editable(raw) {
  /** @param {Bytes} odd */
  const standIns = (odd) =>
    odd.replace(/./gs, (c) => String.fromCharCode(STAND_IN + c.charCodeAt(0)));
  return raw.replace(NOT_PLAIN, (part) => {
    try {
      return part < " " ? standIns(part) : decodeURIComponent(percentEncode(part));
    } catch {
      return standIns(part);
    }
  });
}

/** @param {string} text @returns {Bytes} */
export const bytesOfEditable = (text) => text.replace(/./gsu, (c) =>
  /\p{Surrogate}/u.test(c) ? String.fromCharCode(c.charCodeAt(0) & 0xff) : bytesOf(c));

/**
 * Returns a name as it is, composed and decomposed: macOS may store é as e and an accent.
 * @param {Bytes} raw @returns {Bytes[]}
 */
export function spellings(raw) {
  const forms = ["NFC", "NFD"].map((form) => bytesOfEditable(editable(raw).normalize(form)));
  return [...new Set([raw, ...forms])];
}

/**
 * Escapes invisible characters, and bytes that are not UTF-8.
 * @param {Bytes} raw
 */
export function key(raw) {
  try {
    const text = decodeURIComponent(percentEncode(raw));
    return text.replace(INVISIBLE, (c) => `\\u{${hex(c)}}`);
  } catch {
    return raw.replace(/[^ -~]/g, (c) => `\\x${hex(c)}`);
  }
}

/** @param {string} text from a node, which may quote a key */
export const printable = (text = "") => key(bytesOf(text));
