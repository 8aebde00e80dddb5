// What an import would take from the items that the table has. A file may hold only a part of each item, as the export
// of an index or a projection does, and nothing in the file tells that.

import { pathOf } from "./requests.js";
import { TYPE_NAMES, at, attribute, keyOf, normalItem, preview, typeOf } from "./values.js";
import { untilDone } from "./writing.js";

const BATCH_KEYS_MAX = 100;

/** Yield a text for each attribute, or member of a map, that `after` lacks or has with another type. */
function* lossesOf(before, after, prefix = "") {
  for (const [name, old] of Object.entries(before)) {
    const [path, now] = [prefix + pathOf(name), attribute(after, name)];
    if (!now) yield `${path} is removed`;
    else if (old.M && now.M) yield* lossesOf(old.M, now.M, `${path}.`);
    else if (!old.NULL && typeOf(old) !== typeOf(now)) {
      yield `${path} changes from ${TYPE_NAMES[typeOf(old)]} to ${TYPE_NAMES[typeOf(now)]}`;
    }
  }
}

/** Return the item that `mergeCall` leaves. Throws InputError if the table would refuse it. */
export function merged(table, stored, part, names = []) {
  const kept = Object.entries(stored).filter(([name]) => !names.includes(name));
  const key = Object.values(keyOf(table, part)).map((value) => preview(value, 40));
  return at(`Nothing was written. With the attributes that ${key.join(", ")} keeps`, () =>
    normalItem(table, Object.fromEntries([...kept, ...Object.entries(part)])),
  );
}

/**
 * Return a Map from each loss, as a text, to the number of items that it hits.
 *
 * `resultOf(stored, item)` returns what the import would leave. `onProgress` hears how many items are compared.
 */
export async function findLosses(table, items, resultOf, { send, pause, onProgress }) {
  const idOf = (item) => JSON.stringify(keyOf(table, item));
  const losses = new Map();
  for (let start = 0; start < items.length; start += BATCH_KEYS_MAX) {
    const batch = new Map(items.slice(start, start + BATCH_KEYS_MAX).map((item) => [idOf(item), item]));
    let Keys = [...batch.values()].map((item) => keyOf(table, item));
    const step = async () => {
      const RequestItems = { [table.TableName]: { Keys, ConsistentRead: true } };
      const answer = await send({ operation: "BatchGetItem", request: { RequestItems } });
      for (const stored of Object.values(answer.Responses ?? {}).flat()) {
        for (const loss of lossesOf(stored, resultOf(stored, batch.get(idOf(stored))))) {
          losses.set(loss, (losses.get(loss) ?? 0) + 1);
        }
      }
      Keys = Object.values(answer.UnprocessedKeys ?? {})[0]?.Keys ?? [];
      return Keys.length;
    };
    await untilDone(Keys.length, step, pause);
    onProgress(start + batch.size);
  }
  return losses;
}
