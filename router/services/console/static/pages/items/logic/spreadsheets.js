// What a spreadsheet changes when it opens a CSV file and saves it, and how a cell is kept from that.
//
// Quotes do not help: "007" is saved as 7. An apostrophe in front does, and is saved as a part of the cell.
// The commands and ImportTable have the same rules (datamodel/files/spreadsheets.py).

import { InputError, quoted } from "./values.js";

/** The words that a date or an amount can have. They may be abbreviated. */
const NAMES = `january february march april may june july august september october november december
  monday tuesday wednesday thursday friday saturday sunday
  januar februar märz mrz mai juni juli oktober dezember
  montag dienstag mittwoch donnerstag freitag samstag sonntag mo di mi do fr sa so
  janvier février mars avril juin juillet août septembre octobre novembre décembre
  lundi mardi mercredi jeudi vendredi samedi dimanche
  enero febrero marzo abril mayo junio julio agosto septiembre octubre noviembre diciembre
  lunes martes miércoles jueves viernes sábado domingo
  usd eur gbp chf`.split(/\s+/);
const TRUTHS = ["true", "false", "wahr", "falsch", "vrai", "faux", "verdadero", "falso"];

/** A formula (CWE-1236), a blank that may be trimmed, or an apostrophe that a reader would take for ours. */
const START = /^['\s=+\-@＝＋－＠]/;
/** Letters that belong to a number or a time. */
const MARKERS = /(?<=[\p{Nd}.,])(?:e(?=[+-]?\p{Nd})|t(?=\p{Nd})| ?[ap]m|[年月日時时分秒])|r\$/gu;
/** Such as `5 sty 2027` or `5 kr`, in any language. */
const NUMBER_AND_WORD = /^\P{L}*\p{Nd}[^\p{L}\p{Nd}]+\p{L}+\P{L}*$/u;

/** Excel saves longer numbers as 1.23457E+11. */
export const DIGITS_MAX = 11;
/** Excel's limit. LibreOffice cuts cells at about twice as many. */
export const CELL_CHARACTERS_MAX = 32_767;

const isName = (word) => NAMES.some((name) => (word.length < 3 ? name === word : name.startsWith(word)));

/** Whether a spreadsheet may take text for a formula, a number, a date, a time or a truth value. */
export function needsApostrophe(given) {
  const text = given.toLowerCase();
  if (START.test(text) || TRUTHS.includes(text.trimEnd())) return true;
  if (!/\p{Nd}/u.test(text)) return false;
  return (text.replace(MARKERS, " ").match(/\p{L}+/gu) ?? []).every(isName) || NUMBER_AND_WORD.test(text);
}

/** Whether a cell begins with an apostrophe that was probably put there for a spreadsheet. */
export const hasApostrophe = (cell) => cell.startsWith("'") && needsApostrophe(cell.slice(1));

/** Whether even an apostrophe does not keep text whole: a carriage return or a zero is lost, or the end is cut off unseen. */
export const needsJson = (text) => text.length >= CELL_CHARACTERS_MAX || /[\r\0]/.test(text);

/** Throw InputError for a long number as a spreadsheet saves it, without its last digits: 1.23457E+17. */
export function refuseRounded(cell, advice = "") {
  const [, fraction = "", exponent] = /^-?\d(?:[.,](\d{1,14}))?E\+(\d{2,3})$/.exec(cell) ?? [];
  if (Number(exponent) >= Math.max(DIGITS_MAX, fraction.length + 1)) {
    throw new InputError(`${quoted(cell)} looks like a long number that a spreadsheet has rounded. Write it in full${advice}`);
  }
}

/** Return 1.125 as 1.1250. Where the comma is the decimal mark, a spreadsheet takes the former for 1125. */
export const withoutThousands = (number) => (/\.\d{3}$/.test(number) ? `${number}0` : number);
