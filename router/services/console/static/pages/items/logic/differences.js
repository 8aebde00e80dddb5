// What differs between two versions of an item. `quorate history` follows the same rules (`differences.py`).
import { attribute, contentOf, cut, equal, preview, typeOf, valueAt } from "./values.js";

const PLAIN_NAME = /^[A-Za-z_]\w*$/;
/** The characters that are shown of a path or value. */
export const VALUE_ROOM = 160;
const DESCRIBED_MAX = 3;
const SENTENCES = {
  added: (_, now) => `was added as ${now}`,
  removed: (old) => `was removed, and had been ${old}`,
  changed: (old, now) => `is now ${now}, not ${old}`,
  members_added: (_, now) => `has gained ${now}`,
  members_removed: (old) => `has lost ${old}`,
};

const stepOf = (name) => (PLAIN_NAME.test(name) ? name : JSON.stringify(name));

/** Return [{path, change, old, new}] of two normal items, in the order of names. An absent item is null. */
export const differences = (older, newer) => [...ofMaps("", older ?? {}, newer ?? {})];

/** Two long strings that begin alike are shown from just before the place where they part. */
export function previews({ old, new: now }) {
  let start = 0;
  if (old && now && typeOf(old) === "S" && typeOf(now) === "S" && Math.max(old.S.length, now.S.length) > VALUE_ROOM) {
    while (start < old.S.length && old.S[start] === now.S[start]) start++;
    start = Math.max(0, start - VALUE_ROOM / 2);
  }
  const rest = (value) => (start ? { S: `…${value.S.slice(start).replace(/^[\udc00-\udfff]/, "")}` } : value);
  return [old, now].map((value) => value && preview(rest(value), VALUE_ROOM, true));
}

/** Return sentences on how `newer` differs from `older` at `paths`, which are lists of names. */
export function describeChanges(older, newer, paths) {
  const found = paths.flatMap((steps) => {
    const [old, now] = [valueAt(older, steps), valueAt(newer, steps)];
    return old || now ? [...ofValues(steps.map(stepOf).join("."), old, now)] : [];
  });
  const said = found.slice(0, DESCRIBED_MAX).map((each) => `${cut(each.path, VALUE_ROOM)} ${SENTENCES[each.change](...previews(each))}.`);
  if (found.length > DESCRIBED_MAX) said.push(`Further differences: ${found.length - DESCRIBED_MAX}.`);
  return said.join(" ");
}

function* ofMaps(prefix, older, newer) {
  for (const name of [...new Set([...Object.keys(older), ...Object.keys(newer)])].sort()) {
    yield* ofValues(prefix + stepOf(name), attribute(older, name), attribute(newer, name));
  }
}

function* ofValues(path, older = null, newer = null) {
  const difference = (change, old, now) => ({ path, change, old, new: now });
  if (!older || !newer) return yield difference(older ? "removed" : "added", older, newer);
  const type = typeOf(older) === typeOf(newer) && typeOf(older);
  if (type === "M") yield* ofMaps(`${path}.`, older.M, newer.M);
  else if (type === "L") yield* ofLists(path, older.L, newer.L);
  else if (["SS", "NS", "BS"].includes(type)) {
    const [gone, added] = [without(older, newer), without(newer, older)];
    if (gone.length) yield difference("members_removed", { [type]: gone }, null);
    if (added.length) yield difference("members_added", null, { [type]: added });
  } else if (!equal(older, newer)) yield difference("changed", older, newer);
}

function without(set, other) {
  const members = new Set(contentOf(other));
  return contentOf(set).filter((member) => !members.has(member)).sort();
}

/** Compare by position, without what both begin and end with. So one inserted element is one difference. */
function* ofLists(path, older, newer) {
  const shorter = Math.min(older.length, newer.length);
  let [first, last] = [0, 0];
  while (first < shorter && equal(older[first], newer[first])) first++;
  while (first + last < shorter && equal(older.at(-1 - last), newer.at(-1 - last))) last++;
  const [one, other] = [older.slice(0, older.length - last), newer.slice(0, newer.length - last)];
  for (let place = first; place < Math.max(one.length, other.length); place++)
    yield* ofValues(`${path}[${place}]`, one[place], other[place]);
}
