// Files of items. A file is read and checked whole before the caller writes anything.

import { readCsv, writeCsv } from "./csv.js";
import { fromPlain, parseJsonValues, toPlain, writeJson } from "./json.js";
import {
  InputError,
  at,
  attempt,
  attribute,
  indexesOf,
  isObject,
  keyOf,
  keysOf,
  mapValues,
  normalItem,
} from "./values.js";

export const FILE_BYTES_MAX = 64 * 1024 * 1024;

export const FORMATS = {
  dynamodb: {
    label: "DynamoDB JSON",
    ending: "ddb.jsonl",
    write: (items) => items.map((Item) => `${JSON.stringify({ Item })}\n`).join(""),
  },
  json: {
    label: "JSON",
    ending: "json",
    write: (items) => `[${items.map((item) => `\n  ${writeJson(mapValues(item, toPlain))}`).join(",")}\n]\n`,
  },
  csv: { label: "CSV", ending: "csv", write: (items, table) => writeCsv(items, keysOf(table)) },
};

const OTHER_FILES = [
  [[0x50, 0x4b, 3, 4], "the file is a workbook or a zip archive. Save it as CSV"],
  [[0xd0, 0xcf, 0x11, 0xe0], "the file is an Excel workbook. Save it as CSV"],
  [[0x1f, 0x8b], "the file is compressed with gzip. Unpack it first"],
  [[0xff, 0xfe, 0, 0], "the file is in UTF-32. Save it as UTF-8"],
  [[0, 0, 0xfe, 0xff], "the file is in UTF-32. Save it as UTF-8"],
];

/** Return a file's text. Marks and zero bytes tell UTF-8 and UTF-16; other files are read as `encoding`. */
function decode(bytes, encoding) {
  const startsWith = (mark) => mark.every((byte, place) => bytes[place] === byte);
  for (const [mark, cause] of OTHER_FILES) if (startsWith(mark)) throw new InputError(cause);
  if (startsWith([0xef, 0xbb, 0xbf])) encoding = "utf-8";
  else if (startsWith([0xff, 0xfe]) || (bytes[0] && bytes[1] === 0)) encoding = "utf-16le";
  else if (startsWith([0xfe, 0xff]) || (bytes[0] === 0 && bytes[1])) encoding = "utf-16be";
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes).replace(/^\ufeff+/, "");
  } catch {
    const line = new TextDecoder(encoding)
      .decode(bytes)
      .split("\ufffd", 1)[0]
      .split(/\r\n?|\n/).length;
    throw new InputError(
      `line ${line} is not in ${encoding.toUpperCase()}. Choose the file's encoding, or save it as UTF-8`,
    );
  }
}

function readJson(text, table) {
  const [{ name: keyName }] = keysOf(table);
  // An export wraps each item in `Item`, and the CLI prints a page as `Items`. An item has its key; a wrapper does not.
  const inside = (value, name) =>
    isObject(value) && !Object.hasOwn(value, keyName) ? attribute(value, name) : undefined;
  const items = parseJsonValues(text)
    .flatMap((value) => inside(value, "Items") ?? value)
    .map((value) => (keyName === "Item" && value?.Item?.Item ? value.Item : (inside(value, "Item") ?? value)));
  const isTyped = isObject(items[0]) && isObject(attribute(items[0], keyName));
  const binaryKeys = table.AttributeDefinitions.filter((each) => each.AttributeType === "B").map(
    (each) => each.AttributeName,
  );
  const typed = (value, name) =>
    binaryKeys.includes(name) && typeof value === "string" ? { B: value } : fromPlain(value);
  const entries = items.map((item, place) => {
    if (!isObject(item)) throw new InputError(`item ${place + 1} is not a JSON object`);
    return [`item ${place + 1}`, isTyped ? item : mapValues(item, typed)];
  });
  return { format: isTyped ? "dynamodb" : "json", entries };
}

function checkedItems(entries, table) {
  const places = new Map();
  const items = [];
  for (const [place, raw] of entries) {
    const item = at(place, () => normalItem(table, raw));
    const key = JSON.stringify(keyOf(table, item));
    if (places.has(key)) throw new InputError(`${place} has the same key as ${places.get(key)}`);
    places.set(key, place);
    items.push(item);
  }
  if (!items.length) throw new InputError("the file has no items");
  return items;
}

/**
 * Return {format, columns, doubtful} and, if the described table can take the whole file, `items`; else `problem`.
 *
 * The content tells the format. `options` has `encoding`, and for CSV those of `readCsv`.
 */
export function readItems(bytes, table, options = {}) {
  let found = {};
  const { value: items, problem } = attempt(() => {
    const text = decode(bytes, options.encoding ?? "utf-8");
    const keys = [table, ...indexesOf(table)].flatMap((index) => keysOf(table, index));
    const keyTypes = new Map(keys.map(({ name, type }) => [name, type]));
    found = /^\s*[[{]/.test(text) ? readJson(text, table) : { format: "csv", ...readCsv(text, keyTypes, options) };
    return checkedItems(found.entries, table);
  });
  return { format: found.format, columns: found.columns, doubtful: found.doubtful, items, problem };
}
