// From the forms of a table to the calls that create and change it. Each throws InputError for an incomplete form.

import { InputError, quoted, typedValue } from "../items/logic/values.js";

export const BLANK_KEY = { partitionKey: "", partitionType: "S", sortKey: "", sortType: "S" };
export const BLANK_INDEX = {
  ...BLANK_KEY,
  name: "",
  isLocal: false,
  projection: "ALL",
  included: "",
  read: "5",
  write: "5",
};

export const BLANK_VECTOR_INDEX = { ...BLANK_INDEX, attribute: "", dimensions: "", distance: "COSINE", schema: [] };

export const isOnDemand = (table) => table.BillingModeSummary?.BillingMode === "PAY_PER_REQUEST";

export function filled(text, what) {
  if (!text.trim()) throw new InputError(`${what} is missing`);
  return text.trim();
}

export function wholeNumber(text, what) {
  if (!/^[1-9]\d{0,14}$/.test(text.trim())) throw new InputError(`${what} must be a whole number from 1 up`);
  return Number(text);
}

export const throughputOf = ({ read, write }) => ({
  ReadCapacityUnits: wholeNumber(read, "the read capacity"),
  WriteCapacityUnits: wholeNumber(write, "the write capacity"),
});

/** Return the KeySchema of a form, and add its attributes to `types`. */
function keySchema({ partitionKey, partitionType, sortKey, sortType }, types, owner) {
  const keys = [[filled(partitionKey, `the partition key of ${owner}`), partitionType, "HASH"]];
  if (sortKey.trim()) keys.push([sortKey.trim(), sortType, "RANGE"]);
  return keys.map(([AttributeName, type, KeyType]) => {
    const known = types.get(AttributeName) ?? type;
    if (known !== type)
      throw new InputError(
        `${quoted(AttributeName)} is of type ${known} in another key, and of type ${type} in ${owner}`,
      );
    types.set(AttributeName, type);
    return { AttributeName, KeyType };
  });
}

const definitions = (types) => [...types].map(([AttributeName, AttributeType]) => ({ AttributeName, AttributeType }));

function projectionOf(form) {
  const NonKeyAttributes = form.included
    .split(",")
    .map((name) => name.trim())
    .filter(Boolean);
  return { ProjectionType: form.projection, ...(form.projection === "INCLUDE" && { NonKeyAttributes }) };
}

function indexOf(form, types, isProvisioned) {
  const IndexName = filled(form.name, "the name of an index");
  return {
    IndexName,
    KeySchema: keySchema(form, types, `the index ${IndexName}`),
    Projection: projectionOf(form),
    ...(isProvisioned && { ProvisionedThroughput: throughputOf(form) }),
  };
}

export function createTable(form) {
  const TableName = filled(form.name, "the table's name");
  const types = new Map();
  const KeySchema = keySchema(form, types, "the table");
  const isProvisioned = form.mode === "PROVISIONED";
  const { partitionKey, partitionType } = form;
  const globals = form.indexes.filter(({ isLocal }) => !isLocal).map((each) => indexOf(each, types, isProvisioned));
  const locals = form.indexes
    .filter(({ isLocal }) => isLocal)
    .map((each) => indexOf({ ...each, partitionKey, partitionType }, types, false));
  return {
    operation: "CreateTable",
    request: {
      TableName,
      KeySchema,
      AttributeDefinitions: definitions(types),
      BillingMode: form.mode,
      ...(isProvisioned && { ProvisionedThroughput: throughputOf(form) }),
      ...(globals.length && { GlobalSecondaryIndexes: globals }),
      ...(locals.length && { LocalSecondaryIndexes: locals }),
      ...(form.stream && { StreamSpecification: { StreamEnabled: true, StreamViewType: form.stream } }),
      ...(form.isProtected && { DeletionProtectionEnabled: true }),
    },
  };
}

export const onTable = (operation, { TableName }, members) => ({ operation, request: { TableName, ...members } });
export const updateTable = (table, members) => onTable("UpdateTable", table, members);

const typesOf = (table) => new Map(table.AttributeDefinitions.map((each) => [each.AttributeName, each.AttributeType]));

export function createVectorIndex(table, form) {
  const types = typesOf(table);
  const SearchSchema = form.schema.map(({ name, type, role }) => {
    const AttributeName = filled(name, "the name of a search attribute");
    if (!types.has(AttributeName)) types.set(AttributeName, type);
    return { AttributeName, SearchSchemaElementType: role };
  });
  const Create = {
    IndexName: filled(form.name, "the name of the index"),
    VectorAttribute: { AttributeName: filled(form.attribute, "the vector attribute") },
    Dimensions: wholeNumber(form.dimensions, "the number of dimensions"),
    DistanceFunction: form.distance,
    Projection: projectionOf(form),
    ...(SearchSchema.length && { SearchSchema }),
  };
  return updateTable(table, { AttributeDefinitions: definitions(types), VectorIndexUpdates: [{ Create }] });
}

/** The vector may be pasted as JSON or as numpy prints it. */
export function searchVectors(table, { IndexName }, form) {
  const numbers = filled(form.vector.replace(/[[\],]/g, " "), "the vector").split(/\s+/);
  const wanted = form.wanted.filter(({ text }) => text);
  const named = (sign, of) => Object.fromEntries(wanted.map((each, place) => [`${sign}a${place}`, of(each)]));
  return onTable("SearchVectors", table, {
    IndexName,
    SearchVector: numbers.map((N) => ({ N })),
    TopK: wholeNumber(form.count, "the number of results"),
    ...(wanted.length && {
      SearchConditionExpression: wanted.map((_, place) => `#a${place} = :a${place}`).join(" AND "),
      ExpressionAttributeNames: named("#", (each) => each.AttributeName),
      ExpressionAttributeValues: named(":", (each) => typedValue(typesOf(table).get(each.AttributeName), each.text)),
    }),
  });
}

export function createIndex(table, form) {
  const types = typesOf(table);
  const Create = indexOf(form, types, !isOnDemand(table));
  return updateTable(table, { AttributeDefinitions: definitions(types), GlobalSecondaryIndexUpdates: [{ Create }] });
}

/** A table that becomes provisioned gives its global indexes the same capacity: the call must name one for each. */
export function changeCapacity(table, form) {
  const changesMode = isOnDemand(table) !== (form.mode === "PAY_PER_REQUEST");
  const mode = changesMode && { BillingMode: form.mode };
  if (form.mode === "PAY_PER_REQUEST") {
    const limits = [
      ["MaxReadRequestUnits", form.readMax],
      ["MaxWriteRequestUnits", form.writeMax],
    ]
      .map(([name, text]) => [name, text.trim() ? wholeNumber(text, "a maximum") : -1])
      .filter(([name, units]) => units !== (table.OnDemandThroughput?.[name] ?? -1));
    if (!changesMode && !limits.length) throw new InputError("nothing has changed");
    return updateTable(table, { ...mode, ...(limits.length && { OnDemandThroughput: Object.fromEntries(limits) }) });
  }
  const ProvisionedThroughput = throughputOf(form);
  const indexes = changesMode ? (table.GlobalSecondaryIndexes ?? []) : [];
  const updates = indexes.map(({ IndexName }) => ({ Update: { IndexName, ProvisionedThroughput } }));
  return updateTable(table, {
    ...mode,
    ProvisionedThroughput,
    ...(updates.length && { GlobalSecondaryIndexUpdates: updates }),
  });
}
