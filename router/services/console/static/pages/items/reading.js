// Reads that take several calls: a Scan, a Query or a PartiQL statement.
import { send } from "./call.js";
import { itemBytes } from "./logic/values.js";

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

/** Return {items, read, units, next}. A statement does not tell how many items it has `read`. */
export async function readPage(call, start, options) {
  const { Limit, FilterExpression } = call.request;
  const mayFilter = FilterExpression || isStatement(call);
  const page = { items: [], read: 0, units: 0, next: start };
  let bytes = 0;
  for (let calls = 0; calls < PAGE_CALLS_MAX; calls++) {
    const limit = Limit && isStatement(call) ? Math.min(Limit * 2 ** calls, STATEMENT_LIMIT_MAX) : Limit;
    const answer = await readFrom(call, page.next, limit, options);
    page.items.push(...answer.Items);
    page.read += answer.ScannedCount ?? 0;
    page.units += answer.ConsumedCapacity?.CapacityUnits ?? 0;
    page.next = answer.next;
    for (const item of answer.Items) bytes += itemBytes(item);
    if (!page.next || !mayFilter || page.items.length >= Limit || bytes >= PAGE_BYTES_MAX) break;
  }
  return page;
}
