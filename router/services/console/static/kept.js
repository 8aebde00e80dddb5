// What a page shows again after Back or a change of tab: searches and queries.
//
// They hold users' data, so they stay out of the address and end with the session.
import { useState } from "./lib.js";
import { currentVisit } from "./route.js";
import { currentSession } from "./session.js";

/** Beyond this, the value that was set longest ago starts anew. */
const VALUES_MAX = 500;
const bySession = new WeakMap();

function valuesOf(session) {
  if (!bySession.has(session)) bySession.set(session, new Map());
  return bySession.get(session);
}

/** Like `useState`, but the value belongs to this entry of the browser's history. Without a `name`, nothing is kept. */
export function useKept(name, initial) {
  const [{ values, key }] = useState(() => ({
    values: name ? valuesOf(currentSession() ?? {}) : new Map(),
    key: `${currentVisit()} ${name}`,
  }));
  const [value, setValue] = useState(values.has(key) ? values.get(key) : initial);
  const keep = (next) => {
    values.delete(key);
    values.set(key, next);
    if (values.size > VALUES_MAX) values.delete(values.keys().next().value);
    setValue(next);
  };
  return [value, keep];
}
