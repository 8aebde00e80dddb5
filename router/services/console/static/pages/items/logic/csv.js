// Items as CSV. docs/run/console.md#importing-and-exporting-files describes the format.
//
// A heading such as `price (N)` gives the column's type. In such a column, an apostrophe in front of a cell is no part of
// the value: it keeps a spreadsheet from changing the cell (spreadsheets.js). Under `note (S as JSON)`, each cell is a
// JSON string. Other columns are read as they are. `Force (N)` may also name a unit, so headings give types without
// asking only if the partition key's does, as in an export.

import { fromPlain, parseJson, toPlain, writeJson } from "./json.js";
import { numberReader } from "./numbers.js";
import {
  CELL_CHARACTERS_MAX,
  DIGITS_MAX,
  hasApostrophe,
  needsApostrophe,
  needsJson,
  refuseRounded,
  withoutThousands,
} from "./spreadsheets.js";
import { InputError, TYPE_NAMES, at, attribute, contentOf, quoted, typeOf } from "./values.js";

const SEPARATORS = [",", ";", "\t", "|"];
const AS_JSON = " as JSON";
const TYPED_HEADING = new RegExp(`^(.+) \\((${Object.keys(TYPE_NAMES).join("|")}|[SB]${AS_JSON})\\)$`, "s");

const guarded = (text) => (!text || needsApostrophe(text) ? `'${text}` : text);
const unguarded = (text) => text.replace(/^'/, "");
const inQuotes = (text) => `"${text.replaceAll('"', '""')}"`;

function cellOf(value, isJson) {
  const [type, content] = [typeOf(value), contentOf(value)];
  if (type === "N") return content.replace(/\D/g, "").length > DIGITS_MAX ? `'${content}` : withoutThousands(content);
  if (type === "BOOL") return String(content);
  if (type === "NULL") return "null";
  if (type === "S" || type === "B") return inQuotes(isJson ? JSON.stringify(content) : guarded(content));
  return inQuotes(type.length === 1 ? JSON.stringify(content) : writeJson(toPlain(value)));
}

/** Return the file's text. An attribute gets a column for each of its types; `first` names the leftmost ones. */
export function writeCsv(items, first) {
  const isRead = ({ name }) => !items.length || items.some((item) => attribute(item, name));
  const types = new Map(first.filter(isRead).map(({ name, type }) => [name, new Set([type])]));
  for (const [name, value] of items.flatMap(Object.entries)) {
    types.set(name, (types.get(name) ?? new Set()).add(typeOf(value)));
  }
  const isJson = (name, type) =>
    ["S", "B"].includes(type) && items.some((item) => needsJson(attribute(item, name)?.[type] ?? ""));
  const columns = [...types].flatMap(([name, found]) => [...found].map((type) => [name, type, isJson(name, type)]));
  const lineOf = (item) =>
    columns.map(([name, type, asJson]) => {
      const value = attribute(item, name);
      return value && typeOf(value) === type ? cellOf(value, asJson) : "";
    });
  const headings = columns.map(([name, type, asJson]) => inQuotes(guarded(`${name} (${type}${asJson ? AS_JSON : ""})`)));
  // Without the byte order mark, Excel reads UTF-8 as a Windows code page.
  return `\ufeff${[headings, ...items.map(lineOf)].map((cells) => `${cells.join(",")}\r\n`).join("")}`;
}

/**
 * Yield {line, cells, areQuoted, isSpaced} for each row that is not empty. Throws InputError for a quote that is out of place.
 *
 * If a space follows every separator between the cells of the first row, it is part of the separator in all rows.
 */
function* rowsOf(text, separator, line) {
  let isSpaced;
  const end = new RegExp(`[${separator}\\n]|\\r\\n?|$`, "g");
  const opening = / *"/y;
  let row = { line, cells: [], areQuoted: [] };
  let hasSpaces = true;
  for (let place = 0; place < text.length || row.cells.length;) {
    let inside = null;
    if (row.cells.length && text[place] !== " ") hasSpaces &&= [separator, "\r", "\n", undefined].includes(text[place]);
    else if (row.cells.length && isSpaced) place++;
    opening.lastIndex = place;
    if (opening.test(text)) {
      let closing = text.indexOf('"', opening.lastIndex);
      while (closing >= 0 && text[closing + 1] === '"') closing = text.indexOf('"', closing + 2);
      if (closing < 0) throw new InputError(`line ${line}: a quote is never closed`);
      inside = text.slice(opening.lastIndex, closing).replaceAll('""', '"');
      line += inside.match(/\r\n?|\n/g)?.length ?? 0;
      place = closing + 1;
    }
    end.lastIndex = place;
    const found = end.exec(text);
    const rest = text.slice(place, found.index);
    if (inside !== null && rest.trim()) {
      throw new InputError(`line ${line}: ${quoted(rest)} follows a closing quote. Write a quote inside a cell as ""`);
    }
    row.cells.push(inside ?? rest);
    row.areQuoted.push(inside !== null);
    place = end.lastIndex;
    if (found[0] === separator) continue;
    if (row.cells.some((cell) => cell.trim())) {
      isSpaced ??= hasSpaces;
      yield { ...row, isSpaced };
    }
    hasSpaces = true;
    row = { line: ++line, cells: [], areQuoted: [] };
  }
}

/** Return {name, type, isJson} for a heading that looks as an export writes it, else undefined. */
function typedHeading(heading) {
  const [, name, suffix] = TYPED_HEADING.exec(heading.trim()) ?? [];
  return name && { name: unguarded(name), type: suffix.replace(AS_JSON, ""), isJson: suffix.endsWith(AS_JSON) };
}

function columnOf(heading, hasTypes, keyTypes, choice = {}) {
  const typed = hasTypes ? typedHeading(heading) : undefined;
  const name = choice.name?.trim() ?? typed?.name ?? heading;
  const isFixed = !typed && keyTypes.has(name);
  const type = isFixed ? keyTypes.get(name) : (choice.type ?? typed?.type ?? "S");
  const isHeadingsType = type === typed?.type;
  return { heading, name, type, isFixed, isTyped: Boolean(typed), isHeadingsType, isJson: isHeadingsType && typed.isJson };
}

/** The separator is the one with which the first row names the partition key. */
function separatorOf(text, keyName, line) {
  let best = null;
  for (const separator of SEPARATORS) {
    let cells = [];
    try {
      cells = rowsOf(text, separator, line).next().value?.cells ?? [];
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
    }
    const hasKey = cells.some((cell) => [cell.trim(), typedHeading(cell)?.name].includes(keyName));
    const score = cells.length + (hasKey ? text.length : 0);
    if (!best || score > best.score) best = { separator, score };
  }
  return best.separator;
}

/** Yield {line, cell, isNumber} for the cells below the headings, as far as the rows can be read. */
function* cellsOf(rows, columns) {
  try {
    rows.next();
    for (const { line, cells } of rows) {
      for (const [place, { type, isTyped }] of columns.slice(0, cells.length).entries()) {
        yield { line, cell: isTyped ? unguarded(cells[place]) : cells[place], isNumber: type === "N" };
      }
    }
  } catch (error) {
    if (!(error instanceof InputError)) throw error;
  }
}

/** Throw InputError for a cell that shows the traces of a spreadsheet, and so is not what its author meant. */
function checkCell(cell, isQuoted, { heading, type, isTyped }) {
  const typed = isTyped ? heading : `${heading} (${type})`;
  if (!isTyped && hasApostrophe(cell)) {
    throw new InputError(
      `the apostrophe of ${quoted(cell)} may be there for a spreadsheet. Write the heading as ${quoted(typed)} to drop it; two then stand for one`,
    );
  }
  // Exports of 1.0.0rc1 have such text in quotes, without an apostrophe. A spreadsheet quotes only numbers with a comma.
  const isExportedText = isTyped && isQuoted && !cell.includes(",");
  if (type === "S" && !isExportedText) {
    refuseRounded(cell.trim(), `. If it is text, put an apostrophe before it, under the heading ${quoted(typed)}`);
  }
}

function valueOf(cell, isQuoted, column, readNumber) {
  checkCell(cell, isQuoted, column);
  const { type, isTyped, isHeadingsType, isJson } = column;
  const text = isTyped ? unguarded(cell) : cell;
  if ((type === "S" || type === "B") && !isJson) return { [type]: text };
  if (type === "N") return { N: readNumber(text) };
  if (type === "BOOL" || type === "NULL") {
    const words = type === "BOOL" ? ["true", "false"] : ["null"];
    const word = text.trim().toLowerCase();
    if (!words.includes(word)) throw new InputError(`${quoted(text)} is not ${words.join(" or ")}`);
    return { [type]: word !== "false" };
  }
  if (!isJson && !/^\s*[[{]/.test(text)) {
    const cause = isHeadingsType ? `. If the (${type}) of its heading is a unit, change the column's name and type` : "";
    throw new InputError(`${quoted(text)} is no ${TYPE_NAMES[type].toLowerCase()}${cause}`);
  }
  const reason = cell.length >= CELL_CHARACTERS_MAX ? ", which is so long that a spreadsheet may have cut it off" : "";
  const content = at(`in the cell's JSON${reason}`, () => parseJson(text));
  if (type.length === 1 && isHeadingsType) return { [type]: content };
  if (type.length === 2 && Array.isArray(content)) return { [type]: content.map((each) => each?.text ?? each) };
  const value = fromPlain(content);
  if (typeOf(value) !== type) throw new InputError(`${quoted(text)} is no ${TYPE_NAMES[type].toLowerCase()}`);
  return value;
}

/** Throw InputError unless the `columns` of the row `head` have names that make items of the table. */
function checkColumns(head, columns, keyTypes) {
  const [keyName] = keyTypes.keys();
  const unnamed = columns.find(({ heading, name }) => heading && !name);
  if (unnamed) throw new InputError(`the column ${quoted(unnamed.heading)} needs a name`);
  if (!columns.some(({ name }) => name === keyName)) {
    const found = columns.slice(0, 8).map(({ name }) => quoted(name));
    throw new InputError(
      `line ${head.line} must be the headings, with the key ${quoted(keyName)}. It has ${found.join(", ")}`,
    );
  }
  const headings = new Set();
  for (const { name, type } of columns) {
    if (name && headings.has(`${type} ${name}`))
      throw new InputError(`line ${head.line}: two columns are called ${quoted(name)}`);
    headings.add(`${type} ${name}`);
  }
  const padded = columns.find(
    ({ name, isTyped }, place) =>
      place && !isTyped && keyTypes.get(name) === "S" && /^\s/.test(head.cells[place].slice(head.isSpaced ? 1 : 0)),
  );
  if (padded) {
    throw new InputError(
      `line ${head.line} has a blank before the key ${quoted(padded.name)}. Remove the blanks behind separators: they would be a part of each key`,
    );
  }
}

/**
 * Return {columns, doubtful, entries}. `entries` yields [place, item], and throws InputError at the first wrong row.
 *
 * `keyTypes` maps the names of all key attributes to their types, the partition key first. `choices` maps headings to
 * the {name, type} that the user chose. `doubtful` is a heading that may end in a type or in a unit; `brackets` must
 * then be "types" or "units".
 */
export function readCsv(whole, keyTypes, { choices = new Map(), brackets = "", decimalMark = "" }) {
  const [keyName] = keyTypes.keys();
  const hint = /^"?sep=([,;\t|])"?[,;\t|]*(\r\n?|\n)/i.exec(whole);
  const [text, firstLine] = hint ? [whole.slice(hint[0].length), 2] : [whole, 1];
  const separator = hint?.[1] ?? separatorOf(text, keyName, firstLine);
  const rows = rowsOf(text, separator, firstLine);
  const head = rows.next().value;
  if (!head) throw new InputError("the file is empty");
  const headings = head.cells.map((cell) => cell.trim());
  const isExport = headings.some((heading) => typedHeading(heading)?.name === keyName);
  const doubtful = isExport ? undefined : headings.find(typedHeading);
  const hasTypes = isExport || brackets === "types";
  const columns = headings.map((heading) => columnOf(heading, hasTypes, keyTypes, choices.get(heading)));
  const labelCount = columns.findIndex(({ name }) => name); // pandas and R write row labels without a heading
  const hasNumbers = columns.some(({ type }) => type === "N");
  const allCells = hasNumbers ? cellsOf(rowsOf(text, separator, firstLine), columns) : [];
  const readNumber = numberReader(allCells, separator, decimalMark);

  function itemOf({ cells, areQuoted }) {
    if (cells.slice(0, columns.length).every((cell, place) => cell.trim() === head.cells[place].trim())) {
      throw new InputError("the headings occur again");
    }
    if (cells.length < columns.findLastIndex(({ name }) => name) + 1) {
      throw new InputError(`the row has ${cells.length} cells, but there are ${columns.length} headings`);
    }
    const item = new Map();
    cells.forEach((cell, place) => {
      if (cell === "" || place < labelCount) return;
      const column = columns[place];
      if (!column?.name) throw new InputError(`${quoted(cell)} in column ${place + 1} has no heading`);
      if (item.has(column.name)) throw new InputError(`${quoted(column.name)} has a value in two columns`);
      item.set(
        column.name,
        at(quoted(column.name), () => valueOf(cell, areQuoted[place], column, readNumber)),
      );
    });
    return Object.fromEntries(item);
  }

  function* entries() {
    if (doubtful && !brackets) {
      throw new InputError(`the heading ${quoted(doubtful)} may end in a type or in a unit. Choose what brackets mean`);
    }
    checkColumns(head, columns, keyTypes);
    for (const row of rows) yield [`line ${row.line}`, at(`line ${row.line}`, () => itemOf(row))];
  }
  return { columns: columns.filter(({ heading }) => heading), doubtful, entries: entries() };
}
