// Addresses inside the console. They lie behind `#`, so the server never sees them.

/** The link to a page: `href(["tables", name], {tab: "indexes"})`. Any text is safe in both. */
export function href(parts, query = {}) {
  const given = Object.entries(query).filter(([, value]) => value != null && value !== "");
  const search = new URLSearchParams(given).toString();
  return `#/${parts.map(encodeURIComponent).join("/")}${search && `?${search}`}`;
}

/** Open a page. With `replace`, the browser's history gets no new entry. */
export function navigate(parts, query = {}, { replace = false } = {}) {
  if (!replace) return void (location.hash = href(parts, query));
  const { state } = history;
  location.replace(href(parts, query));
  history.replaceState(state, "");
}

/** A number for the present entry of the browser's history. It is the same after Back, and after `replace`. */
export function currentVisit() {
  if (!history.state) history.replaceState({ visit: Math.random() }, "");
  return history.state.visit;
}

const holds = new Set();
const activeHold = () => [...holds].findLast((hold) => hold.isOn());
export const isPageHeld = () => Boolean(activeHold());

/**
 * Keep the user on the page while `hold.isOn()`. `hold.onRefused(leave)` hears of each attempt, and `leave()` repeats
 * it. Returns the function that ends the hold.
 */
export function addHold(hold) {
  holds.add(hold);
  return () => holds.delete(hold);
}

/** Call `onChange(route)` whenever the address changes, unless the page is held. Returns the function that ends this. */
export function watchRoute(onChange) {
  const control = new AbortController();
  let shown = { visit: currentVisit(), url: location.href };
  const follow = () => {
    const hold = activeHold();
    if (!hold) {
      shown = { visit: currentVisit(), url: location.href };
      return onChange(currentRoute());
    }
    // Back cannot be cancelled. So the page gets a new entry, behind the one that was asked for.
    history.pushState({ visit: shown.visit }, "", shown.url);
    hold.onRefused?.(() => history.back());
  };
  addEventListener("hashchange", follow, control);
  addEventListener("beforeunload", (event) => activeHold() && event.preventDefault(), control);
  return () => control.abort();
}

/** The present address as `{parts, query}`. */
export function currentRoute() {
  const [path, search] = location.hash.replace(/^#\/?/, "").split(/\?(.*)/s);
  const parts = path.split("/").filter(Boolean).map(decode);
  return { parts, query: Object.fromEntries(new URLSearchParams(search)) };
}

function decode(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}
