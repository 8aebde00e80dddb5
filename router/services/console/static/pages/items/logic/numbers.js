// Numbers in a CSV file, which has one decimal mark. An import reads them by the same rules
// (datamodel/files/csv_numbers.py).

import { refuseRounded } from "./spreadsheets.js";
import { InputError, quoted } from "./values.js";

const NAMES = { ".": "a decimal point", ",": "a decimal comma" };
const grouped = (otherMark) => String.raw`[1-9]\d{0,2}([${otherMark} '\u00a0\u2009\u202f\u2019])\d{3}(?:\1\d{3})*`;
const PATTERNS = {
  ".": new RegExp(String.raw`^[+-]?(?:${grouped(",")}(?:\.\d+)?|(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?)$`, "i"),
  ",": new RegExp(String.raw`^[+-]?(?:(?:${grouped(".")}|\d+)(?:,\d+)?|\d+e[+-]?\d+)$`, "i"),
};

const plain = (cell) => cell.trim().replace("\u2212", "-");

/** Return the number as DynamoDB spells it, or undefined if it cannot be read with this decimal mark. */
function reading(text, mark) {
  const match = PATTERNS[mark].exec(text);
  if (!match) return undefined;
  return (match[1] ? text.replaceAll(match[1], "") : text).replace(mark, ".");
}

const marksOf = (text) => Object.keys(PATTERNS).filter((mark) => PATTERNS[mark].test(text));

/** Return {mark, reason} from the first number that has only one reading; without one, {suspectsComma}. */
function findMark(cells, separator) {
  let suspectsComma = separator === ";";
  for (const { line, cell, isNumber } of cells) {
    const text = plain(cell);
    const marks = marksOf(text);
    if (isNumber && marks.length === 1) {
      return { mark: marks[0], reason: `${quoted(text)} in line ${line} has ${NAMES[marks[0]]}` };
    }
    // Between commas, a text like "1,2" is more likely a list than a number.
    const counts = isNumber ? marks.length > 0 : separator !== "," && marks.join("") === ",";
    suspectsComma ||= counts && text.includes(",");
  }
  return { suspectsComma };
}

/**
 * Return a function that reads a cell as a number, and throws InputError if the cell is ambiguous or has the other mark.
 *
 * `cells` yields {line, cell, isNumber} for the whole file. They tell the decimal mark, unless the user has chosen one.
 */
export function numberReader(cells, separator, chosenMark) {
  const { mark, reason, suspectsComma } = chosenMark
    ? { mark: chosenMark, reason: `you chose ${NAMES[chosenMark]}` }
    : findMark(cells, separator);
  return (cell) => {
    const text = plain(cell);
    refuseRounded(text);
    const number = reading(text, mark ?? ".");
    if (number === undefined) {
      const [needed] = marksOf(text);
      if (needed) throw new InputError(`${quoted(text)} needs ${NAMES[needed]}, but ${reason}`);
      throw new InputError(`${quoted(text)} is not a number`);
    }
    if (suspectsComma && number !== reading(text, ",")) {
      const name = text.includes(",") ? "comma" : "point";
      throw new InputError(`the ${name} in ${quoted(text)} may separate thousands. Choose the decimal mark`);
    }
    return number;
  };
}
