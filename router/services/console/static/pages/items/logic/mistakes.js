// Where a refused PartiQL statement is wrong, and why. The API answers with AWS's texts, which often name neither.
// Mistakes of grammar are found by the router's parser (router/services/console/statements.py).

import { identifier, isBeforeTable, isComment, nameOf, tokensOf } from "./completion.js";
import { cut } from "./values.js";

/** The words that name nothing unless they are quoted (datamodel/partiql/tokens.py). */
export const RESERVED = `
  absolute action add all allocate alter and any are as asc assertion at authorization avg bag begin between bigint
  bit bit_length blob bool boolean by can_cast can_lossless_cast cascade cascaded case cast catalog char char_length
  character character_length check clob close coalesce collate collation column commit conflict connect connection
  constraint constraints continue convert corresponding count create cross current current_date current_time
  current_timestamp current_user cursor date date_add date_diff deallocate dec decimal declare default deferrable
  deferred delete desc describe descriptor diagnostics disconnect distinct do domain double drop else end escape
  except exception exec execute exists external extract fetch first float for foreign found from full get global go
  goto grant group having identity immediate in index indicator initially inner input insensitive insert int int2
  int4 int8 integer integer2 integer4 integer8 intersect interval into is isolation join key language last left let
  level like limit list local lower match max min modified module names national natural nchar new next no not
  nothing nullif nulls numeric octet_length of offset old on only open option or order outer output overlaps pad
  partial pivot position precision prepare preserve primary prior privileges procedure public read real references
  relative remove restrict returning revoke right rollback rows schema scroll section select session session_user
  set sexp size smallint some space sql sqlcode sqlerror sqlstate string struct substring sum symbol system_user
  table temporary then time timestamp to transaction translate translation trim tuple union unique unknown unpivot
  update upper usage user using value values varchar varying view when whenever where with work write zone`
  .trim()
  .split(/\s+/);
const CURLY_QUOTE = /[‘’‚“”„]/;
const QUOTES = `Write text in straight single quotes ('text'), and names in straight double quotes ("name").`;
const TYPOS_MAX = 2;

const isOpen = (word) => /^['"]/.test(word) && word.split(word[0]).length % 2 === 0;

/** Return {start, cause} for a character or quote that no statement can have. */
function wrongToken({ word, start }, next) {
  const curly = word.search(CURLY_QUOTE);
  if (curly === 0 || (curly > 0 && isOpen(word))) {
    return { start: start + curly, cause: `${word[curly]} is a curly quote. ${QUOTES}` };
  }
  if (isOpen(word)) {
    const cause = `this quote is never closed, or one before it is missing. Write a quote inside quotes twice: ${word[0].repeat(2)}.`;
    return { start, cause };
  }
  if (word === "`") return { start, cause: `backticks quote nothing here. ${QUOTES}` };
  if (word.startsWith("/*") && !/^\/\*[^]*\*\/$/.test(word)) return { start, cause: "this comment is never closed." };
  if (isComment({ word }) || /^['"]/.test(word) || /^[\w$()[\]{},.:;?*<>=|/%@+-]+$/.test(word)) return undefined;
  if (word === "!" && next?.word === "=") return undefined;
  if (/^[\p{L}\w$]/u.test(word)) return { start, cause: `write this name in double quotes: ${identifier(word)}.` };
  return { start, cause: `${word} cannot stand outside quotes.` };
}

/** Return {start, cause} for a blank that looks like a space, as web pages and word processors have them. */
function wrongBlank(text, tokens) {
  for (const { 0: blank, index } of text.matchAll(/[^\S \t\v\f\r\n]/g)) {
    if (tokens.some(({ start, end }) => start <= index && index < end)) continue;
    const code = blank.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0");
    return { start: index, cause: `this blank is U+${code}. Type a space in its place.` };
  }
  return undefined;
}

/** Return {start, cause} for a table or index whose name needs double quotes. */
function unquotedTable(text, token, tables) {
  if (!token) return undefined;
  const { word, start } = token;
  const advice = (...names) => ({ start, cause: `write the name in double quotes: ${names.map(identifier).join(".")}.` });
  if (word[0] === "'") return advice(word.slice(1, -1));
  const [, table, index = ""] = /^("[^"]*"|[\w-]*)(?:\.([\w.-]+))?/.exec(text.slice(start));
  if (tables.includes(`${table}.${index}`)) return advice(`${table}.${index}`);
  const needsQuotes = (name) => /^\d|^[^"]*-/.test(name) || RESERVED.includes(name.toLowerCase());
  const isMissing = !tables.includes(table) && /^(set|where)$/i.test(table);
  if (isMissing || !(needsQuotes(table) || needsQuotes(index))) return undefined;
  return advice(...[nameOf(table), index].filter(Boolean));
}

/** Return {start, cause} for a name in double quotes that stands where text would, and is no known attribute. */
function quotedText(tokens, attributes) {
  const isInsert = /^insert$/i.test(tokens[0]?.word);
  const open = [];
  for (const [place, { word, start }] of tokens.entries()) {
    const before = tokens[place - 1]?.word ?? "";
    if (/^[([]$/.test(word)) open.push(before);
    else if (/^[)\]]$/.test(word)) open.pop();
    const isListed = /^[,([]$/.test(before) && /^in$/i.test(open.at(-1));
    const isArgument = before === "," && /^(begins_with|contains)$/i.test(open.at(-1));
    const isValue = isListed || isArgument || /^([=<>:{]|between)$/i.test(before);
    if (word[0] !== '"' || !isValue || (!isInsert && attributes.includes(nameOf(word)))) continue;
    const text = `'${nameOf(word).replaceAll("'", "''")}'`;
    return { start, cause: `double quotes name an attribute. If ${word} is text, write ${text}.` };
  }
  return undefined;
}

/** Levenshtein's distance. */
function distance(one, other) {
  let row = Array.from({ length: other.length + 1 }, (_, place) => place);
  for (const [line, letter] of [...one].entries()) {
    const above = row;
    row = [line + 1];
    for (let place = 0; place < other.length; place++) {
      row.push(Math.min(row[place] + 1, above[place + 1] + 1, above[place] + Number(letter !== other[place])));
    }
  }
  return row.at(-1);
}

function missingTable({ word, start }, tables) {
  const name = nameOf(word);
  if (tables.includes(name)) return { start, cause: `the table ${identifier(name)} is not active yet, or was deleted.` };
  const typos = tables.map((each) => distance(name.toLowerCase(), each.toLowerCase()));
  const nearest = tables[typos.indexOf(typos.reduce((least, each) => Math.min(least, each), TYPOS_MAX))];
  const question = nearest ? ` Did you mean ${identifier(nearest)}?` : "";
  return { start, cause: `there is no table ${identifier(cut(name, 255))}.${question}` };
}

function findMistake(text, { code, message }, { tables, attributes }, parsed) {
  const all = tokensOf(text);
  const tokens = all.filter((token) => !isComment(token));
  const table = tokens.find((_, place) => isBeforeTable(tokens[place - 1]));
  if (code === "ResourceNotFoundException") return table && (unquotedTable(text, table, tables) ?? missingTable(table, tables));
  if (code !== "ValidationException") return quotedText(tokens, attributes);
  const isMalformed = message.includes("wasn't well formed");
  if (isMalformed && !parsed) {
    return all.map((token, place) => wrongToken(token, all[place + 1])).find(Boolean) ?? wrongBlank(text, all);
  }
  // The parser counts characters, not UTF-16 units, and has not seen the blanks in front.
  const blanks = text.length - text.trimStart().length;
  const found = parsed && { start: [...text].slice(0, blanks + parsed.offset).join("").length, cause: parsed.cause };
  const unquoted = unquotedTable(text, table, tables);
  if (unquoted && !(found?.start < unquoted.start)) return unquoted;
  return found ?? quotedText(tokens, attributes);
}

/**
 * Return sentences with the place and the cause of the `error` that `text` got, or "". An `error` of {} stands for an
 * empty result. `known` has the names of `tables` and `attributes`, and `parsed` is the parser's mistake, if any.
 */
export function explain(text, error, known, parsed) {
  const mistake = findMistake(text, error, known, parsed);
  if (!mistake) return "";
  const lines = text.slice(0, mistake.start).split("\n");
  return `Line ${lines.length}, column ${[...lines.at(-1)].length + 1}: ${mistake.cause}`;
}
