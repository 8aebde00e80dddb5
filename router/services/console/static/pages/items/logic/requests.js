// From what a form holds to requests. Names and values go into placeholders, never into an expression's text.

import { InputError, at, attempt, attribute, equal, indexesOf, keyOf, keysOf, quoted, typedValue, valueAt } from "./values.js";

/** By operator: its words, how many values it takes, and its expression. */
export const OPERATORS = {
  ...Object.fromEntries(
    ["=", "<>", "<", "<=", ">", ">="].map((sign) => [
      sign,
      { label: sign, values: 1, write: (path, value) => `${path} ${sign} ${value}` },
    ]),
  ),
  between: { label: "between", values: 2, write: (path, low, high) => `${path} BETWEEN ${low} AND ${high}` },
  begins_with: { label: "begins with", values: 1, write: (path, value) => `begins_with(${path}, ${value})` },
  contains: { label: "contains", values: 1, write: (path, value) => `contains(${path}, ${value})` },
  lacks: { label: "does not contain", values: 1, write: (path, value) => `NOT contains(${path}, ${value})` },
  exists: { label: "exists", values: 0, write: (path) => `attribute_exists(${path})` },
  missing: { label: "does not exist", values: 0, write: (path) => `attribute_not_exists(${path})` },
};

export const sortKeyOperators = (type) => [
  "=",
  "<",
  "<=",
  ">",
  ">=",
  "between",
  ...(type === "N" ? [] : ["begins_with"]),
];

/** Attributes that one condition compares: more would pass an expression's 4 KB or its 300 operators. */
const EXPRESSION_ATTRIBUTES_MAX = 100;
/** The same for the older member `Expected`, which large items need. */
const EXPECTED_ATTRIBUTES_MAX = 1000;

class Placeholders {
  names = new Map();
  values = new Map();

  static free(stem, taken) {
    let placeholder = stem;
    for (let count = 2; taken.has(placeholder); count++) placeholder = `${stem}${count}`;
    return placeholder;
  }

  constructor(stemLength = 24) {
    this.stem = (name) => name.replace(/\W/g, "").slice(0, stemLength) || "a";
  }

  name(name) {
    const known = [...this.names].find(([, each]) => each === name)?.[0];
    const placeholder = known ?? Placeholders.free(`#${this.stem(name)}`, this.names);
    this.names.set(placeholder, name);
    return placeholder;
  }

  value(name, value) {
    const placeholder = Placeholders.free(`:${this.stem(name)}`, this.values);
    this.values.set(placeholder, value);
    return placeholder;
  }

  path(steps) {
    return steps
      .map((step, place) => (typeof step === "number" ? `[${step}]` : (place ? "." : "") + this.name(step)))
      .join("");
  }

  members() {
    return {
      ...(this.names.size && { ExpressionAttributeNames: Object.fromEntries(this.names) }),
      ...(this.values.size && { ExpressionAttributeValues: Object.fromEntries(this.values) }),
    };
  }
}

/** Return the steps of a path such as `address.lines[0]`. A name with a dot or a bracket stands in double quotes. */
export function parsePath(text) {
  const step = /(?:^|(?<!^)\.)(?:"((?:[^"]|"")+)"|([^."[\]]+))|(?<!^)\[(\d{1,9})\]/y;
  const steps = [];
  do {
    const found = step.exec(text);
    if (!found) throw new InputError(`${quoted(text)} is no path. Put a name with . [ ] or " in double quotes`);
    steps.push(found[3] ? Number(found[3]) : (found[2] ?? found[1].replaceAll('""', '"')));
  } while (step.lastIndex < text.length);
  return steps;
}

/** Return the path that means the attribute of this name. */
export const pathOf = (name) => (/[."[\]]|^\s|\s$/.test(name) ? `"${name.replaceAll('"', '""')}"` : name);

function comparison(holders, steps, type, { operator = "=", value = "", upper = "", truth = "true" }) {
  const name = steps.findLast((step) => typeof step === "string");
  const { values, write } = OPERATORS[operator];
  const valueOf = (text) => {
    if (type === "NULL") return { NULL: true };
    if (type === "BOOL") return { BOOL: truth === "true" };
    if (values === 2 && !text) throw new InputError(`"between" needs ${value ? "an upper" : "a lower"} bound too`);
    return typedValue(type, text);
  };
  const operands = [value, upper].slice(0, values).map((text) => at(quoted(name), () => valueOf(text)));
  return write(holders.path(steps), ...operands.map((operand) => holders.value(name, operand)));
}

/** Only a condition that the user has not begun may be left out of a request. */
const isBegun = ({ path = "", operator = "=", value }) => Boolean(path.trim() || operator !== "=" || value);

/** Return the type that a filter's user may have meant, if its value is compared as text but reads as another type. */
export function likelierType({ type, operator, value, upper }) {
  const texts = [value, upper].slice(0, OPERATORS[operator].values).filter(Boolean);
  if (type !== "S" || operator === "begins_with" || !texts.length) return undefined;
  if (texts.every((text) => !attempt(() => typedValue("N", text)).problem)) return "N";
  return /^(true|false)$/i.test(value) ? "BOOL" : undefined;
}

/**
 * Return {operation, request} of a Scan or Query. Throws InputError if the form is not complete.
 *
 * `form.keys` has {operator, value, upper} for each key of the index, in order. `form.filters` adds `path`, `type`,
 * and `truth` for a Boolean.
 */
export function readCall(table, form) {
  const holders = new Placeholders();
  const index = indexesOf(table).find((each) => each.IndexName === form.index);
  const request = { TableName: table.TableName, ...(index && { IndexName: index.IndexName }) };
  if (form.operation === "Query") {
    const conditions = keysOf(table, index).flatMap(({ name, type, role }, place) => {
      const condition = form.keys[place] ?? {};
      if (condition.value || condition.operator === "between") return [comparison(holders, [name], type, condition)];
      if (role === "HASH") throw new InputError(`a query needs a value for the partition key ${quoted(name)}`);
      if (isBegun(condition)) throw new InputError(`the condition on the sort key ${quoted(name)} needs a value`);
      return [];
    });
    request.KeyConditionExpression = conditions.join(" AND ");
    if (form.descending) request.ScanIndexForward = false;
  }
  const filters = form.filters
    .filter(isBegun)
    .map((filter) => {
      if (!filter.path.trim()) throw new InputError("a filter needs an attribute");
      return comparison(holders, parsePath(filter.path.trim()), filter.type, filter);
    });
  if (filters.length) request.FilterExpression = filters.join(form.any ? " OR " : " AND ");
  const isGlobal = table.GlobalSecondaryIndexes?.includes(index);
  return {
    operation: form.operation,
    request: {
      ...request,
      ...holders.members(),
      ...(form.consistent && !isGlobal && { ConsistentRead: true }),
      Limit: form.limit,
      ReturnConsumedCapacity: "TOTAL",
    },
  };
}

/** Return a PutItem that fails if an item has this key already. */
export function createCall(table, item) {
  const holders = new Placeholders();
  const ConditionExpression = `attribute_not_exists(${holders.name(keysOf(table)[0].name)})`;
  return {
    operation: "PutItem",
    request: { TableName: table.TableName, Item: item, ConditionExpression, ...holders.members() },
  };
}

/** Return an UpdateItem that sets the attributes of `part`, removes those of `names` that it lacks, and keeps all others. */
export function mergeCall(table, part, names = []) {
  const Key = keyOf(table, part);
  // Unlike an expression, this member has room for any number of attributes.
  const updates = [...new Set([...names, ...Object.keys(part)])]
    .filter((name) => !Object.hasOwn(Key, name))
    .map((name) => [name, attribute(part, name) ? { Action: "PUT", Value: part[name] } : { Action: "DELETE" }]);
  return {
    operation: "UpdateItem",
    request: { TableName: table.TableName, Key, ...(updates.length && { AttributeUpdates: Object.fromEntries(updates) }) },
  };
}

/** Return the paths at which two maps differ. It enters at most `depth` levels of maps; a list or set differs as a whole. */
function changedPaths(read, edited, depth = Infinity) {
  return [...new Set([...Object.keys(read), ...Object.keys(edited)])].flatMap((name) => {
    const [old, now] = [attribute(read, name), attribute(edited, name)];
    if (depth && old?.M && now?.M) return changedPaths(old.M, now.M, depth - 1).map((steps) => [name, ...steps]);
    return equal(old, now) ? [] : [[name]];
  });
}

/** Each name in a path costs an expression as much room as an attribute does. */
const lengthOf = (paths) => paths.flat().length;

/**
 * Return the members that make a write fail unless the values at `paths` still are as in `read`, and then make `changes`,
 * which are [path, value]. Where they are too many for an expression, each path must be a single name.
 */
function guardedChanges(read, paths, changes) {
  if (lengthOf(paths) > EXPRESSION_ATTRIBUTES_MAX) {
    const members = (pairs, write) => Object.fromEntries(pairs.map(([[name], value]) => [name, write(value)]));
    const compared = paths.slice(0, Math.max(EXPECTED_ATTRIBUTES_MAX, changes.length + 2));
    const expected = compared.map((steps) => [steps, valueAt(read, steps)]);
    return {
      Expected: members(expected, (Value) => (Value ? { Value } : { Exists: false })),
      ...(changes.length && {
        AttributeUpdates: members(changes, (Value) => (Value ? { Action: "PUT", Value } : { Action: "DELETE" })),
      }),
    };
  }
  const holders = new Placeholders(lengthOf(paths) > 40 ? 0 : 24);
  const set = changes
    .filter(([, value]) => value)
    .map(([steps, value]) => `${holders.path(steps)} = ${holders.value(steps.at(-1), value)}`);
  const removed = changes.filter(([, value]) => !value).map(([steps]) => holders.path(steps));
  const clauses = [set.length && `SET ${set.join(", ")}`, removed.length && `REMOVE ${removed.join(", ")}`].filter(
    Boolean,
  );
  const conditions = paths.flatMap((steps) => {
    const value = valueAt(read, steps);
    if (value) return `${holders.path(steps)} = ${holders.value(`old_${steps.at(-1)}`, value)}`;
    const hasMap = steps.length > 1 ? [`attribute_exists(${holders.path(steps.slice(0, -1))})`] : [];
    return [...hasMap, `attribute_not_exists(${holders.path(steps)})`];
  });
  return {
    ...(clauses.length && { UpdateExpression: clauses.join(" ") }),
    ConditionExpression: [...new Set(conditions)].join(" AND "),
    ...holders.members(),
  };
}

const pathsOf = (item) => Object.keys(item).map((name) => [name]);

/**
 * Return the UpdateItem that makes the changes from `read` to `edited`, or null if they are equal.
 *
 * It writes only what was edited, and fails if somebody has changed that or deleted the item. So a program may go on
 * changing other attributes, and other members of a map.
 */
export function updateCall(table, read, edited) {
  const Key = keyOf(table, read);
  let changed = changedPaths(read, edited);
  if (!changed.length) return null;
  if (changed.some(([name]) => Object.hasOwn(Key, name))) {
    throw new InputError("an item's key cannot change. Copy the item, and then delete this one");
  }
  // A new member of a map takes a second condition, so paths get half of an expression.
  if (lengthOf([...pathsOf(Key), ...changed]) > EXPRESSION_ATTRIBUTES_MAX / 2) changed = changedPaths(read, edited, 0);
  const changes = changed.map((steps) => [steps, valueAt(edited, steps)]);
  return {
    operation: "UpdateItem",
    request: { TableName: table.TableName, Key, ...guardedChanges(read, [...pathsOf(Key), ...changed], changes) },
  };
}

/** Whether the item `stored` has all the changes from `read` to `edited`. */
export const hasChanges = (stored, read, edited) =>
  changedPaths(read, edited).every((steps) => equal(valueAt(stored, steps), valueAt(edited, steps)));

/** Return the paths that were edited in `read`, and at which `stored` differs from it too. */
export function conflictingPaths(stored, read, edited) {
  const at = (depth) => changedPaths(read, edited, depth).filter((steps) => !equal(valueAt(stored, steps), valueAt(read, steps)));
  // An edit also fails if its map has gone, or if it was too wide to be made member by member.
  return at(Infinity).length ? at(Infinity) : at(0);
}

/** Return a DeleteItem that fails if one of the attributes in `read` has changed. */
export function deleteCall(table, read) {
  const request = {
    TableName: table.TableName,
    Key: keyOf(table, read),
    ...guardedChanges(read, pathsOf(read), []),
  };
  return { operation: "DeleteItem", request };
}
