// Who is signed in, in this tab.
//
// The user's secret is used once and dropped. A session has a token and a secret of its own, in sessionStorage so that
// a reload keeps them. Routers refuse both once the session has expired or was signed out
// (catalog/identities/console_sessions.py).
import { sessionSecret, toHex } from "./sigv4.js";

export const SESSION_MS = 8 * 3600_000;
export const IDLE_MS = 3600_000;
const STORED = "quorate.session";
const CHECK_MS = 10_000;

/** What the router has said of itself: `region` and `mode`. `aheadMs` is how far its clock is ahead of ours. */
export const server = { region: "", mode: "", aheadMs: 0, skipped_s: 0 };
/** The time of the router's machine, by which signatures count. */
export const serverNow = () => Date.now() + server.aheadMs;
/** The time of metrics and jobs. It is later if a test has moved the clock of `quorate local`. */
export const clusterNow = () => serverNow() + 1000 * server.skipped_s;

let session = restore();
let listener = () => {};
let onIdle = () => {};

function restore() {
  try {
    const stored = JSON.parse(sessionStorage.getItem(STORED));
    if (stored?.isAnonymous || stored?.secret) return stored;
    sessionStorage.removeItem(STORED); // an older release kept signing keys instead
    return null;
  } catch {
    return null;
  }
}

function store() {
  try {
    if (session) sessionStorage.setItem(STORED, JSON.stringify(session));
    else sessionStorage.removeItem(STORED);
  } catch {
    // A browser without storage keeps the session until the next reload.
  }
}

/** A session for a key; not begun yet. `innerToken` is that of temporary credentials. */
export function prepare(keyId, usersSecret, innerToken = "") {
  const id = toHex(crypto.getRandomValues(new Uint8Array(16)));
  const token = `console:1:${id}:${Math.floor((clusterNow() + SESSION_MS) / 1000)}:${innerToken}`;
  const secret = sessionSecret(usersSecret, token);
  return { keyId, token, secret, arn: "", endsMs: Date.now() + SESSION_MS, usedMs: Date.now() };
}

/** Begin a session, or with null end the present one. `reason` is shown on the form. */
export function setSession(next, reason = "") {
  session = next;
  store();
  listener(reason);
}

/** The session, or null. One whose time is over ends here. Without a key, a session is `{isAnonymous: true}`. */
export function currentSession() {
  if (session && !session.isAnonymous) {
    if (!(Date.now() < session.endsMs)) setSession(null, "Your session has ended after 8 hours.");
    else if (!(Date.now() - session.usedMs < IDLE_MS)) {
      const idle = session;
      setSession(null, "Your session has ended after an idle hour.");
      onIdle(idle);
    }
  }
  return session;
}

/** Call `signOut(session)` when a session has ended for idleness, which routers cannot know by themselves. */
export function watchIdleness(signOut) {
  onIdle = signOut;
}

/** Call `onChange(reason)` whenever a session begins or ends. */
export function watchSession(onChange) {
  listener = onChange;
  const used = () => {
    if (currentSession() && !session.isAnonymous && Date.now() - session.usedMs > CHECK_MS) {
      session.usedMs = Date.now();
      store();
    }
  };
  for (const event of ["pointerdown", "keydown"]) addEventListener(event, used, { capture: true });
  setInterval(currentSession, CHECK_MS);
}
