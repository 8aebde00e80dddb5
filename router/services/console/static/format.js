// Figures and times as people read them.
import { clusterNow } from "./session.js";

const WHOLE = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const SHORT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const BYTE_UNITS = ["B", "KB", "MB", "GB", "TB", "PB"];
const two = (number) => String(number).padStart(2, "0");

/** Make a format show a dash for a figure that is not known, which must not pass for 0. */
export const orUnknown = (format) => (number) => (number == null ? "–" : format(number));

/** 12,345 */
export const count = orUnknown((number) => WHOLE.format(number));
/** 12.3K */
export const compact = orUnknown((number) => SHORT.format(Math.abs(number) < 1 ? Math.round(number * 100) / 100 : number));
/** A share from 0 to 1 as 42%. */
export const percent = orUnknown((share) => `${Math.round(share * 100)}%`);
/** 1 table, 2 tables */
export const plural = (number, one, many = `${one}s`) => `${count(number)} ${number === 1 ? one : many}`;

/** 1.5 KB, in steps of 1,024 as DynamoDB counts. */
export const bytes = orUnknown((number) => {
  const step = Math.min(Math.floor(Math.log2(Math.max(number, 1)) / 10), BYTE_UNITS.length - 1);
  const value = number / 1024 ** step;
  return `${value.toFixed(step && value < 100 ? 1 : 0)} ${BYTE_UNITS[step]}`;
});

/** Seconds in their largest unit: 45 s, 3 min, 5 h, 2 days. */
export function duration(seconds) {
  if (seconds < 90) return `${Math.round(seconds)} s`;
  if (seconds < 5400) return `${Math.round(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86_400)} days`;
}

/** Unix seconds as "3 min ago". */
export const ago = (seconds) => `${duration(Math.max(0, clusterNow() / 1000 - seconds))} ago`;

/** Unix seconds as 14:05, in the browser's zone. */
export function clock(seconds) {
  const date = new Date(seconds * 1000);
  return `${two(date.getHours())}:${two(date.getMinutes())}`;
}

/** Unix seconds, or an ISO text, as 2026-01-31 14:05:09 in the browser's zone. */
export function time(moment) {
  const date = new Date(typeof moment === "number" ? moment * 1000 : moment);
  const day = `${date.getFullYear()}-${two(date.getMonth() + 1)}-${two(date.getDate())}`;
  return `${day} ${clock(date / 1000)}:${two(date.getSeconds())}`;
}

const NAME_PATTERN = "satisfy regular expression pattern: [a-zA-Z0-9_.-]+";
const NAME_RULE = "have only the letters a-z and A-Z, digits, and _ . -";

/** Return a refusal's message with the rule for names of tables, indexes and backups in words. */
export function withoutPatterns(message) {
  if (!message.includes(NAME_PATTERN)) return message;
  return message
    .replaceAll(NAME_PATTERN, NAME_RULE)
    .replace(/^\d+ validation errors? detected: /, "")
    .replace(/Value ('.*?') at '[\w.]+' failed to satisfy constraint: Member must/g, "The name $1 must");
}
