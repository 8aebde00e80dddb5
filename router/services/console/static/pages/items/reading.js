// Reads that take several calls: a Scan, a Query or a PartiQL statement.
import { send } from "./call.js";
import { attribute, itemBytes } from "./logic/values.js";

/** A filter may leave little of what a call has read. A page then takes further calls, within these limits. */
const PAGE_CALLS_MAX = 20;
const PAGE_BYTES_MAX = 1024 * 1024;
/** The user chooses no `Limit` for a statement, so it doubles with each call of a page, up to this. */
const STATEMENT_LIMIT_MAX = 1000;

export const isStatement = ({ operation }) => operation === "ExecuteStatement";

/** Make one call from `start`, with this `Limit`. Returns the answer, and as `next` the following start. */
export async function readFrom(call, start, Limit, options) {
  const request = { ...call.request, Limit, [isStatement(call) ? "NextToken" : "ExclusiveStartKey"]: start };
  const answer = await send({ ...call, request }, options);
  return { Items: [], ...answer, next: answer.NextToken ?? answer.LastEvaluatedKey };
}

/**
 * Return {items, read, units, next}: at most `Limit` items, and the `start` of the following page if there may be one.
 * `keyNames` are the attributes of a start key. A statement has none, and does not tell how many items it has `read`.
 *
 * A call may return a start key although nothing follows, so a full page reads on until it has seen a further item.
 */
export async function readPage(call, start, options, keyNames) {
  const { Limit = Infinity, FilterExpression } = call.request;
  const mayFilter = FilterExpression || isStatement(call);
  const items = [...(start?.items ?? [])];
  const cost = { read: 0, units: 0 };
  let from = start?.from;
  let hasEnded = Boolean(start) && !from;
  let bytes = items.reduce((sum, item) => sum + itemBytes(item), 0);
  for (let calls = 0; calls < PAGE_CALLS_MAX && !hasEnded && items.length <= Limit; calls++) {
    const isFull = items.length === Limit || bytes >= PAGE_BYTES_MAX || (calls > 0 && !mayFilter);
    let limit = isFull && !mayFilter ? 1 : call.request.Limit;
    if (limit && isStatement(call)) limit = Math.min(limit * 2 ** calls, STATEMENT_LIMIT_MAX);
    const answer = await readFrom(call, from, limit, options).catch((error) => {
      if (!isFull) throw error;
    });
    // The following page repeats this call, and shows its items and its cost, or its error.
    if (isFull && (!answer || answer.Items.length)) break;
    items.push(...answer.Items);
    cost.read += answer.ScannedCount ?? 0;
    cost.units += answer.ConsumedCapacity?.CapacityUnits ?? 0;
    for (const item of answer.Items) bytes += itemBytes(item);
    from = answer.next;
    hasEnded = !from;
  }
  const surplus = items.splice(Limit);
  if (!surplus.length) return { items, ...cost, next: from && { from } };
  // A statement's token cannot be set back to an item, so the following page begins with those that are left over.
  if (isStatement(call)) return { items, ...cost, next: { from, items: surplus } };
  const lastKey = Object.fromEntries(keyNames.map((name) => [name, attribute(items.at(-1), name)]));
  return { items, ...cost, next: { from: lastKey } };
}
