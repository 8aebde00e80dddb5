// Writing many items through `send({operation, request})`, at the pace that the table allows.

import { ATTEMPTS_MAX, THROTTLED, pauseMs } from "./backoff.js";
import { createCall, mergeCall } from "./requests.js";

const BATCH_ITEMS_MAX = 25;
/** JSON may spell a byte with six, and a request has at most 16 MB. */
const BATCH_CHARACTERS_MAX = 2_000_000;
const WRITES_AT_ONCE = 6;

/** Call `step` until it returns 0, the number of items left. It waits longer each time that this number stays. */
export async function untilDone(left, step, pause) {
  for (let attempts = 1; ; attempts++) {
    const now = await step().catch((error) => {
      // The error's own message says whether the table's limit or the cluster's capacity was reached.
      if (attempts === ATTEMPTS_MAX) throw error;
      // Only a throttle is sure to have written nothing.
      if (THROTTLED.test(error.code)) return left;
      throw error;
    });
    if (!now) return;
    if (now < left) attempts = 1;
    if (attempts === ATTEMPTS_MAX) throw new Error("The table keeps leaving items unprocessed.");
    left = now;
    await pause(pauseMs(attempts));
  }
}

function* batchesOf(items) {
  let [batch, characters] = [[], 0];
  for (const Item of items) {
    batch.push({ PutRequest: { Item } });
    characters += JSON.stringify(Item).length;
    if (batch.length < BATCH_ITEMS_MAX && characters < BATCH_CHARACTERS_MAX) continue;
    yield batch;
    [batch, characters] = [[], 0];
  }
  if (batch.length) yield batch;
}

/** Put all items, over those with the same key. `tally("written", n)` hears of each that the table has confirmed. */
export async function replaceAll({ TableName }, items, { send, pause, tally }) {
  for (let batch of batchesOf(items)) {
    const step = async () => {
      const answer = await send({ operation: "BatchWriteItem", request: { RequestItems: { [TableName]: batch } } });
      const [left = []] = Object.values(answer.UnprocessedItems ?? {});
      tally("written", batch.length - left.length);
      batch = left;
      return left.length;
    };
    await untilDone(batch.length, step, pause);
  }
}

async function writeEach(items, write, pause) {
  for (let start = 0; start < items.length; start += WRITES_AT_ONCE) {
    const writes = items.slice(start, start + WRITES_AT_ONCE).map((item) => untilDone(1, () => write(item).then(() => 0), pause));
    const failed = (await Promise.allSettled(writes)).find(({ status }) => status === "rejected");
    if (failed) throw failed.reason;
  }
}

/** Put the items whose keys are new. `tally("kept", 1)` hears of each of the others. */
export function addNew(table, items, { send, pause, tally }) {
  const write = async (item) => {
    try {
      await send(createCall(table, item));
      tally("written", 1);
    } catch (error) {
      if (error.code !== "ConditionalCheckFailedException") throw error;
      tally("kept", 1);
    }
  };
  return writeEach(items, write, pause);
}

/** Set the items' attributes, and keep all others. `names` are a sheet's columns: an empty cell removes its attribute. */
export function mergeAll(table, items, { send, pause, tally, names }) {
  const write = async (item) => {
    await send(mergeCall(table, item, names));
    tally("written", 1);
  };
  return writeEach(items, write, pause);
}
