// Signed calls of the router that served this page. Each returns the answer, or throws an `ApiError`.
// The last argument may be `{signal}`, as `useLoad` hands it out. For the JSON services it may add `headers`.
import { withoutPatterns } from "./format.js";
import { currentSession, prepare, server, serverNow, setSession, watchIdleness } from "./session.js";
import { authorization, scopeOf, signingKey, stamp } from "./sigv4.js";

export { server };

/** The router's address as clients use it, without a final slash. */
export const endpoint = new URL("..", import.meta.url).href.slice(0, -1);

const TIMEOUT_MS = 30_000;
/** The header `Date` has whole seconds. A larger difference of clocks would distort the rate of the present minute. */
const SKEW_MS_MIN = 2000;
const HAS_ENDED = /^ExpiredToken/;
const BAD_KEY = /^(UnrecognizedClient|InvalidClientTokenId|ExpiredToken|InvalidSignature|SignatureDoesNotMatch)/;

/** A refusal: AWS's `code` and `message`, the HTTP `status` (0: no answer), and the JSON `body` if there is one. */
export class ApiError extends Error {
  constructor(code, message, status = 0, body = {}) {
    super(withoutPatterns(message ?? "") || `The router answered ${code}.`);
    Object.assign(this, { name: "ApiError", code, status, body });
  }

  get isDenied() {
    return this.code.startsWith("AccessDenied");
  }

  /** Whether the call may have taken effect all the same. */
  get isOutcomeUnknown() {
    return this.code === "NoAnswer" || this.status >= 500;
  }
}

function sign(session, service, path, given, body) {
  const now = serverNow();
  const scope = scopeOf(now, server.region, service);
  const headers = { ...given, "x-amz-date": stamp(now) };
  if (session.token) headers["x-amz-security-token"] = session.token;
  // A router that checks nobody takes any key.
  const { keyId, secret } = session.isAnonymous ? { keyId: "console", secret: "" } : session;
  const key = signingKey(secret, scope);
  // `path` is the one that the router sees, without a proxy's prefix.
  const signed = { ...headers, host: location.host };
  return { ...headers, authorization: authorization({ keyId, key, scope, path, headers: signed, body }) };
}

async function post(service, path, given, text, { signal, keepalive, session = currentSession() } = {}) {
  if (service && !session) throw new ApiError("SignedOut", "Your session has ended. Sign in again.");
  const body = new TextEncoder().encode(text);
  const headers = service ? sign(session, service, path, given, body) : given;
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  let response;
  let answer;
  let aheadMs;
  try {
    const signals = AbortSignal.any(signal ? [signal, timeout] : [timeout]);
    response = await fetch(endpoint + path, { method: "POST", headers, body, signal: signals, keepalive, cache: "no-store" });
    aheadMs = Date.parse(response.headers.get("date")) - Date.now();
    answer = await response.text();
  } catch (error) {
    if (signal?.aborted) throw error;
    throw new ApiError("NoAnswer", `The router at ${endpoint} does not answer.`);
  }
  if (!Number.isNaN(aheadMs)) server.aheadMs = Math.abs(aheadMs) > SKEW_MS_MIN ? aheadMs : 0;
  if (response.ok) return answer;
  const error = errorOf(response, answer);
  if (BAD_KEY.test(error.code) && session && session === currentSession()) {
    if (session.isAnonymous) server.mode = "enforce";
    setSession(null, session.isAnonymous ? "The cluster now asks for a key." : `Your session has ended. ${error.message}`);
  }
  throw error;
}

function errorOf({ status, headers }, text) {
  if (text.startsWith("<ErrorResponse")) {
    const { Code, Message } = parseXml(text).ErrorResponse.Error;
    return new ApiError(Code, Message, status);
  }
  try {
    const body = JSON.parse(text);
    const code = headers.get("x-amzn-query-error")?.split(";")[0] ?? body.__type.split("#").pop();
    return new ApiError(code, body.message ?? body.Message, status, body);
  } catch {
    return new ApiError(`HTTP ${status}`, text.startsWith("<") ? "" : text.slice(0, 500), status);
  }
}

function jsonService(service, target, extra = {}) {
  return async (operation, request = {}, options = {}) => {
    const headers = { "content-type": "application/x-amz-json-1.0", "x-amz-target": `${target}.${operation}`, ...extra };
    return JSON.parse((await post(service, "/", { ...headers, ...options.headers }, JSON.stringify(request), options)) || "{}");
  };
}

/** `dynamodb("GetItem", {...})`: members as on the wire, so binary values are base64 and times Unix seconds. */
export const dynamodb = jsonService("dynamodb", "DynamoDB_20120810");
export const streams = jsonService("dynamodb", "DynamoDBStreams_20120810");
export const cloudwatch = jsonService("monitoring", "GraniteServiceVersion20100801", { "x-amzn-query-mode": "true" });
export const scaling = jsonService("application-autoscaling", "AnyScaleFrontendService", {
  "content-type": "application/x-amz-json-1.1",
});

/** Return the results of all pages of GetMetricData. Many metrics over a long time need several, even for few points. */
export async function metricResults(request, options) {
  const results = new Map();
  let NextToken;
  do {
    const page = await cloudwatch("GetMetricData", { ...request, NextToken }, options);
    for (const { Id, Label, Timestamps = [], Values = [] } of page.MetricDataResults) {
      const key = `${Id} ${Label}`;
      const before = results.get(key) ?? { Timestamps: [], Values: [] };
      results.set(key, { Id, Label, Timestamps: before.Timestamps.concat(Timestamps), Values: before.Values.concat(Values) });
    }
    ({ NextToken } = page);
  } while (NextToken);
  return [...results.values()];
}

function* formFields(name, value) {
  if (Array.isArray(value)) {
    if (!value.length) yield [name, ""];
    for (const [i, each] of value.entries()) yield* formFields(`${name}.member.${i + 1}`, each);
  } else if (value && typeof value === "object") {
    for (const [key, each] of Object.entries(value)) yield* formFields(name ? `${name}.${key}` : key, each);
  } else if (value != null) yield [name, String(value)];
}

const ENTITIES = { amp: "&", lt: "<", gt: ">", quot: '"', apos: "'" };
const unescapeXml = (text) =>
  text.replace(/&(#x?)?(\w+);/g, (_, number, name) =>
    number ? String.fromCodePoint(parseInt(name, number === "#x" ? 16 : 10)) : ENTITIES[name],
  );

// The content security policy forbids DOMParser. The router's XML has only elements and text.
function parseXml(text) {
  const open = [{ children: [] }];
  for (const [, closes, name, isEmpty, content] of text.matchAll(/<(\/?)([\w:]+)[^>]*?(\/?)>([^<]*)/g)) {
    if (!closes) open.push({ name, children: [], content: isEmpty ? "" : content });
    if (closes || isEmpty) {
      const element = open.pop();
      open.at(-1).children.push([element.name, valueOf(element)]);
    }
  }
  return valueOf(open[0]);
}

function valueOf({ children, content }) {
  if (!children.length) return unescapeXml(content);
  const values = children.map(([, value]) => value);
  if (children[0][0] === "member") return values;
  return Object.fromEntries(children[0][0] === "entry" ? values.map(({ key, value }) => [key, value]) : children);
}

function formService(service, version) {
  return async (action, request = {}, options = {}) => {
    const form = new URLSearchParams([...formFields("", { Action: action, Version: version, ...request })]);
    const headers = { "content-type": "application/x-www-form-urlencoded" };
    const answer = parseXml(await post(service, "/", headers, form.toString(), options));
    return answer[`${action}Response`][`${action}Result`] || {};
  };
}

/** `iam("ListUsers")`: shaped as boto3 has it, but every value is text and an empty list is "". Write `x.Users || []`. */
export const iam = formService("iam", "2010-05-08");
export const sts = formService("sts", "2011-06-15");

const JSON_TYPE = { "content-type": "application/json" };

/** `admin("Overview", {...})`: a call of `router/services/console/service.py`. */
export async function admin(name, request = {}, options = {}) {
  return JSON.parse(await post("dynamodb", `/console/api/${name}`, JSON_TYPE, JSON.stringify(request), options));
}

/** Learn the router's region, mode and time. */
export async function hello() {
  Object.assign(server, JSON.parse(await post("", "/console/api/Hello", JSON_TYPE, "{}")));
}

/** Check a key, and begin a session with it. */
export async function signIn(keyId, secret, token) {
  if (!/^[\w-]{1,128}$/.test(keyId)) throw new ApiError("InvalidKeyId", "An access key ID has only letters and digits.");
  if (!/^[!-~]*$/.test(token)) throw new ApiError("InvalidToken", "A session token has no such characters.");
  await hello(); // the session's end is by the cluster's clock, which a test may have moved
  const session = prepare(keyId, secret, token);
  setSession({ ...session, ...(await admin("SignIn", {}, { session })) });
}

/** Make every router refuse a session that the tab has dropped. The sign-in form says so if that fails. */
async function revoke(session) {
  try {
    await admin("SignOut", {}, { session, keepalive: true }); // also if the tab is closed at once
  } catch (error) {
    if (HAS_ENDED.test(error.code) || currentSession()) return;
    const until = new Date(session.endsMs).toLocaleString();
    setSession(null, `This tab is signed out, but a copy of its session would work until ${until}. ${error.message}`);
  }
}

/** End the present session. */
export function signOut() {
  const session = currentSession();
  setSession(null);
  if (session) revoke(session);
}

// The browser's clock may have jumped while it was idle, and a signature needs the router's time.
watchIdleness((session) => Promise.allSettled([hello()]).then(() => revoke(session)));
