// Attribute values as the wire has them: {S: "a"}, {N: "1"}. Numbers stay text, so no digit is ever lost.
//
// An attribute may be called `__proto__` or `constructor`. Read items with `attribute` or Object.entries, and build
// them with Object.fromEntries: `item[name]` and `item[name] = value` would reach the prototype.

export const TYPE_NAMES = {
  S: "String",
  N: "Number",
  B: "Binary",
  BOOL: "Boolean",
  NULL: "Null",
  M: "Map",
  L: "List",
  SS: "String set",
  NS: "Number set",
  BS: "Binary set",
};

export const ITEM_BYTES_MAX = 400 * 1024;
const KEY_BYTES_MAX = { HASH: 2048, RANGE: 1024 };
const NAME_BYTES_MAX = 65535;
const DEPTH_MAX = 32;
const DIGITS_MAX = 38;

/** What the user typed or uploaded is wrong. The message names the place and the cause. */
export class InputError extends Error {
  name = "InputError";
}

/** Return what `work` returns. An InputError gets `place` in front of its message. */
export function at(place, work) {
  try {
    return work();
  } catch (error) {
    throw error instanceof InputError ? new InputError(`${place}: ${error.message}`) : error;
  }
}

/** Return {value} or, for an InputError, {problem} with its message as a sentence. */
export function attempt(work) {
  try {
    return { value: work() };
  } catch (error) {
    if (error instanceof InputError) return { problem: `${error.message[0].toUpperCase()}${error.message.slice(1)}.` };
    throw error;
  }
}

/** Return the value of an attempt, or throw its problem. */
export function required({ value, problem }) {
  if (problem) throw new InputError(problem);
  return value;
}

export const attribute = (item, name) => (Object.hasOwn(item, name) ? item[name] : undefined);
export const typeOf = (value) => Object.keys(value)[0];
export const contentOf = (value) => Object.values(value)[0];
export const isObject = (it) => it !== null && typeof it === "object" && Object.getPrototypeOf(it) === Object.prototype;
export const mapValues = (object, change) =>
  Object.fromEntries(Object.entries(object).map(([name, value]) => [name, change(value, name)]));

/** Return at most `length` characters and an ellipsis, without cutting a surrogate pair in two. */
export const cut = (text, length) =>
  text.length <= length ? text : `${text.slice(0, length).replace(/[\ud800-\udbff]$/, "")}…`;
export const quoted = (text) => JSON.stringify(cut(text, 60));

const encoder = new TextEncoder();
export const textBytes = (text) => encoder.encode(text).length;

export function toBytes(base64) {
  const text = atob(base64);
  const bytes = new Uint8Array(text.length);
  for (let place = 0; place < text.length; place++) bytes[place] = text.charCodeAt(place);
  return bytes;
}

export function toBase64(bytes) {
  let text = "";
  for (let start = 0; start < bytes.length; start += 8192) {
    text += String.fromCharCode(...bytes.subarray(start, start + 8192));
  }
  return btoa(text);
}

export const base64Bytes = (base64) => Math.floor((base64.replace(/=+$/, "").length * 3) / 4);
export const toHex = (base64) => Array.from(toBytes(base64), (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** Return the base64 of bytes that are written in hex. White space is ignored. */
export function fromHex(text) {
  const digits = text.replace(/\s/g, "");
  if (/[^0-9a-f]/i.test(digits) || digits.length % 2)
    throw new InputError("hex needs two of 0-9 and a-f for each byte");
  return toBase64(Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16)));
}

const SHOWN_SIZE = /\(([\d,]+) bytes\)$/;

/** Whether a text spells bytes as the console shows them: `de ad be ef`, perhaps with `(4 bytes)`. Base64 never does. */
export const isShownHex = (text) => /^[0-9a-f]{2}(\s+[0-9a-f]{2})*…?(\s+\([\d,]+ bytes\))?$/i.test(text.trim());

/** Return the base64 of bytes that a user has typed or pasted: as the console shows them, or else in base64. */
export function typedBinary(text) {
  if (!isShownHex(text)) return text;
  const size = SHOWN_SIZE.exec(text.trim())?.[1].replaceAll(",", "");
  const base64 = fromHex(text.trim().replace(SHOWN_SIZE, "").replace("…", ""));
  if (text.includes("…") || (size && Number(size) !== base64Bytes(base64)))
    throw new InputError(`${quoted(text)} is only a part of the bytes. Open the item, and copy the value there`);
  return base64;
}

/** Return the normal value of type S, N or B that a user has typed into a field. */
export const typedValue = (type, text) => normalValue({ [type]: type === "B" ? typedBinary(text) : text });

function normalBase64(text) {
  try {
    return btoa(atob(text));
  } catch {
    throw new InputError(`${quoted(text)} is not base64`);
  }
}

/** Return a number as the service spells it: plain digits, without exponent or needless zeros. */
export function normalNumber(text) {
  const match = /^([+-]?)(\d*)(?:\.(\d*))?(?:e([+-]?\d{1,9}))?$/i.exec(text.trim());
  const [, sign, whole = "", fraction = "", power = "0"] = match ?? [];
  if (!whole && !fraction) throw new InputError(`${quoted(text)} is not a number`);
  const padded = (whole + fraction).replace(/^0+/, "");
  if (!padded) return "0";
  const point = padded.length - fraction.length + Number(power);
  if (point > 126) throw new InputError(`${quoted(text)} is too large: numbers stay below 1E+126`);
  if (point < -129) throw new InputError(`${quoted(text)} is too small: numbers start at 1E-130`);
  let end = padded.length;
  while (padded[end - 1] === "0") end--;
  const digits = padded.slice(0, end);
  if (end > DIGITS_MAX) throw new InputError(`${quoted(text)} has more than ${DIGITS_MAX} significant digits`);
  let plain = digits.padEnd(point, "0");
  if (point <= 0) plain = `0.${"0".repeat(-point)}${digits}`;
  else if (point < end) plain = `${digits.slice(0, point)}.${digits.slice(point)}`;
  return (sign === "-" ? "-" : "") + plain;
}

function normalString(text) {
  if (/\p{Surrogate}/u.test(text)) throw new InputError("the text holds half of a surrogate pair");
  return text;
}

const SCALARS = { S: normalString, N: normalNumber, B: normalBase64 };

function normalScalar(type, content) {
  if (typeof content !== "string") throw new InputError(`a value of type ${type} is written in quotes`);
  return SCALARS[type](content);
}

function normalSet(type, content) {
  if (!Array.isArray(content) || !content.length) throw new InputError("a set needs at least one member");
  const members = new Set();
  for (const each of content) {
    const member = normalScalar(type[0], each);
    if (members.has(member)) throw new InputError(`the set has ${quoted(member)} twice`);
    members.add(member);
  }
  return [...members];
}

function normalMap(content, depth) {
  if (!isObject(content)) throw new InputError("a map is written as {…}");
  return mapValues(content, (value, name) => {
    if (!name) throw new InputError("an attribute has no name");
    if (textBytes(name) > NAME_BYTES_MAX) throw new InputError(`the name ${quoted(name)} is longer than 64 KB`);
    return at(quoted(normalString(name)), () => normalValue(value, depth));
  });
}

/** Return a value as the service would store it. Throws InputError for whatever the service would refuse. */
export function normalValue(value, depth = 1) {
  if (!isObject(value) || Object.keys(value).length !== 1 || !Object.hasOwn(TYPE_NAMES, typeOf(value))) {
    throw new InputError('a value needs exactly one type, as in {"S": "text"} or {"N": "1"}');
  }
  if (depth > DEPTH_MAX) throw new InputError(`values nest at most ${DEPTH_MAX} levels deep`);
  const [type, content] = Object.entries(value)[0];
  switch (type) {
    case "BOOL":
      if (typeof content !== "boolean") throw new InputError("a Boolean is true or false");
      return value;
    case "NULL":
      if (content !== true) throw new InputError('null is written as {"NULL": true}');
      return value;
    case "M":
      return { M: normalMap(content, depth + 1) };
    case "L":
      if (!Array.isArray(content)) throw new InputError("a list is written as […]");
      return { L: content.map((each, place) => at(`[${place}]`, () => normalValue(each, depth + 1))) };
    default:
      return { [type]: type.length === 1 ? normalScalar(type, content) : normalSet(type, content) };
  }
}

/** Half a byte for each significant digit, whole and fraction rounded up apart; one more, and one for a minus. */
function numberBytes(number) {
  const [whole, fraction] = number.replace("-", "").split(".");
  let parts = [whole, fraction];
  if (!fraction) parts = [whole.replace(/0+$/, "")];
  else if (whole === "0") parts = [fraction.replace(/^0+/, "")];
  return (number[0] === "-" ? 2 : 1) + sum(parts, (digits) => Math.ceil(digits.length / 2));
}

const SCALAR_BYTES = { S: textBytes, N: numberBytes, B: base64Bytes };
const sum = (list, measure) => list.reduce((total, each) => total + measure(each), 0);

/** Return the bytes that a normal value counts for. */
export function valueBytes(value) {
  const [type, content] = Object.entries(value)[0];
  if (type === "BOOL" || type === "NULL") return 1;
  if (type === "M") return 3 + Object.keys(content).length + itemBytes(content);
  if (type === "L") return 3 + content.length + sum(content, valueBytes);
  return type.length === 1 ? SCALAR_BYTES[type](content) : sum(content, SCALAR_BYTES[type[0]]);
}

export const itemBytes = (item) => sum(Object.entries(item), ([name, value]) => textBytes(name) + valueBytes(value));

/** Whether two normal values are equal. Sets and maps have no order. */
export function equal(left, right) {
  if (!left || !right || typeOf(left) !== typeOf(right)) return left === right;
  const [type, one, other] = [typeOf(left), contentOf(left), contentOf(right)];
  if (type === "M") {
    const names = Object.keys(one);
    return (
      names.length === Object.keys(other).length && names.every((name) => equal(one[name], attribute(other, name)))
    );
  }
  if (type === "L") return one.length === other.length && one.every((each, place) => equal(each, other[place]));
  if (!Array.isArray(one)) return one === other;
  return one.length === other.length && new Set([...one, ...other]).size === one.length;
}

export const indexesOf = (table) => [...(table.GlobalSecondaryIndexes ?? []), ...(table.LocalSecondaryIndexes ?? [])];

/** Return [{name, type, role}] of the key of a described table, or of one of its indexes. */
export const keysOf = (table, index = table) =>
  index.KeySchema.map(({ AttributeName: name, KeyType: role }) => ({
    name,
    role,
    type: table.AttributeDefinitions.find((each) => each.AttributeName === name).AttributeType,
  }));

/** The value at a path of names through maps, or undefined. */
export const valueAt = (item, steps) => steps.reduce((value, name) => value?.M && attribute(value.M, name), { M: item });

export const keyOf = (table, item) =>
  Object.fromEntries(keysOf(table).map(({ name }) => [name, attribute(item, name)]));

function checkKeys(table, index, item) {
  const bytes = { HASH: 0, RANGE: 0 };
  for (const { name, type, role } of keysOf(table, index)) {
    const value = attribute(item, name);
    const key = `the key ${quoted(name)}${index === table ? "" : ` of the index ${index.IndexName}`}`;
    if (!value && index === table) throw new InputError(`${key} is missing`);
    if (!value) continue;
    if (typeOf(value) !== type) throw new InputError(`${key} must be of type ${type}, not ${typeOf(value)}`);
    if (contentOf(value) === "") throw new InputError(`${key} is empty`);
    bytes[role] += valueBytes(value);
    if (bytes[role] > KEY_BYTES_MAX[role]) throw new InputError(`${key} is longer than ${KEY_BYTES_MAX[role]} bytes`);
  }
}

export const normalAttributes = (item) => normalMap(item, 1);

/** Return the item as the table would store it. Throws InputError if the table would refuse it. */
export function normalItem(table, item) {
  const normal = normalAttributes(item);
  for (const index of [table, ...indexesOf(table)]) checkKeys(table, index, normal);
  const bytes = itemBytes(normal);
  if (bytes > ITEM_BYTES_MAX) throw new InputError(`the item has ${bytes} bytes, and ${ITEM_BYTES_MAX} is the limit`);
  return normal;
}

/** Return a value on one line of about `room` characters. The work does not grow with a large value's size. */
export function preview(value, room = 80, isInner = false) {
  const [type, content] = Object.entries(value)[0];
  if (type === "S") {
    const start = cut(content, room);
    if (isInner) return `"${start}"`;
    // Otherwise `a` would look the same with a blank or a line break after it.
    return /^$|^\s|\s$|[\t\n\r]/.test(start) ? JSON.stringify(start) : start;
  }
  if (type === "B") {
    const shown = Math.max(8, Math.floor(room * 0.4)); // a list's cell has all of a 32-byte digest
    const hex = cut(toHex(content.slice(0, 4 * shown)), 3 * shown - 1);
    return `${hex} (${base64Bytes(content).toLocaleString("en")} bytes)`.trim();
  }
  if (type === "NULL") return "null";
  if (type === "N" || type === "BOOL") return cut(String(content), room);
  let text = "";
  for (const [name, each] of Object.entries(Array.isArray(content) ? content.slice(0, room) : content)) {
    if (text.length > room) break;
    const member = type.length === 2 ? { [type[0]]: each } : each;
    const left = Math.max(room - text.length - 2, 0);
    text += `${text ? ", " : ""}${type === "M" ? `${cut(name, room)}: ` : ""}${preview(member, left, true)}`;
  }
  return type === "L" ? `[${cut(text, room)}]` : `{${cut(text, room)}}`;
}
