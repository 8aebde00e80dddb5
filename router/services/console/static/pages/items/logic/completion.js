// What can follow at the caret of a PartiQL statement.

const SUGGESTIONS_MAX = 8;
const STARTS = ["SELECT", "INSERT INTO", "UPDATE", "DELETE FROM"];
const KEYWORDS = [
  ...[
    "FROM",
    "WHERE",
    "AND",
    "OR",
    "NOT",
    "BETWEEN",
    "IN",
    "IS",
    "MISSING",
    "NULL",
    "TRUE",
    "FALSE",
    "ORDER BY",
    "ASC",
  ],
  ...["DESC", "VALUE", "SET", "REMOVE", "RETURNING", "ALL OLD *", "ALL NEW *", "MODIFIED OLD *", "MODIFIED NEW *"],
];
const FUNCTIONS = ["begins_with(", "contains(", "attribute_type(", "size(", "list_append(", "set_add(", "set_delete("];
const TOKEN = /--.*|\/\*[^]*?(?:\*\/|$)|'(?:[^']|'')*'?|"(?:[^"]|"")*"?|[\p{L}\p{M}\p{N}_$]+|\S/gu;

export const identifier = (name) => `"${name.replaceAll('"', '""')}"`;

export const tokensOf = (text) =>
  [...text.matchAll(TOKEN)].map(({ 0: word, index }) => ({ word, start: index, end: index + word.length }));
export const isComment = ({ word }) => /^(--|\/\*)/.test(word);
const isName = ({ word }) => /^["\p{L}_$]/u.test(word);
export const isBeforeTable = (token) => /^(from|into|update)$/i.test(token?.word ?? "");
export const nameOf = (word) => (word[0] === '"' ? word.slice(1).replace(/"$/, "").replaceAll('""', '"') : word);

/** Return the name of the table that a statement names, or "". */
export function tableOf(text) {
  const tokens = tokensOf(text).filter((token) => !isComment(token));
  const named = tokens.find((token, place) => isBeforeTable(tokens[place - 1]) && isName(token));
  return named ? nameOf(named.word) : "";
}

/** Return {hasAll, index} for a SELECT: whether it asks for `*`, and the name of the index that it reads, or "". */
export function selectionOf(text) {
  const words = tokensOf(text).filter((token) => !isComment(token)).map(({ word }) => word);
  const from = words.findIndex((word) => /^from$/i.test(word));
  return { hasAll: words[from - 1] === "*", index: words[from + 2] === "." ? nameOf(words[from + 3] ?? "") : "" };
}

/**
 * Return {start, end, typed, options}: each option's `text` can replace the statement from `start` to `end`.
 *
 * `known` has the names of `tables`, and the `indexes` and `attributes` of the statement's table.
 */
export function complete(text, caret, known) {
  const tokens = tokensOf(text);
  const under = tokens.find(({ start, end }) => start < caret && caret <= end);
  const current = under && isName(under) ? under : { start: caret, end: caret, word: "" };
  // A quote that is still open reaches to the end of the text. What follows the caret is not part of the name.
  const isOpen = current.word[0] === '"' && current.word.split('"').length % 2 === 0;
  const span = { start: current.start, end: isOpen ? caret : current.end, typed: text.slice(current.start, caret) };
  if (under && (isComment(under) || /^['\d]/.test(under.word))) return { ...span, options: [] };

  const before = tokens.filter((token) => token.end <= current.start && !isComment(token));
  const names = (list, kind) => list.map((name) => ({ name, text: identifier(name), kind }));
  const fixed = (list, kind) => (span.typed[0] === '"' ? [] : list.map((name) => ({ name, text: name, kind })));
  let options = [
    ...names(known.attributes, "attribute"),
    ...fixed(KEYWORDS, "keyword"),
    ...fixed(FUNCTIONS, "function"),
  ];
  if (!before.length) options = fixed(STARTS, "keyword");
  else if (isBeforeTable(before.at(-1))) options = names(known.tables, "table");
  else if (before.at(-1).word === ".") options = isBeforeTable(before.at(-3)) ? names(known.indexes, "index") : [];

  const typed = nameOf(span.typed).toLowerCase();
  const fitting = options.filter(({ name, text }) => name.toLowerCase().startsWith(typed) && text !== span.typed);
  return { ...span, options: fitting.slice(0, SUGGESTIONS_MAX) };
}

export const isRead = (text) =>
  /^select$/i.test(tokensOf(text).find((token) => !isComment(token) && token.word !== "(")?.word ?? "");
