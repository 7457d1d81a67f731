// Calls the node's HTTP API. Requests and responses are those of proto/odradek/v1, with names in lowerCamelCase.
// 64-bit numbers arrive as strings, and bytes in base64.

/** With the path, because one proxy may serve several clusters. */
const SESSION_KEY = `odradek.session${location.pathname}`;
/** The sessions whose logout the node has not confirmed yet. The page uses them for nothing else. */
const ENDING_KEY = `odradek.ending${location.pathname}`;
const LOGOUT_TIMEOUT_MS = 3000;
const TIMEOUT_MS = 15_000;
const PAGE_SIZE = 1000;
/** For the errors of the schema registry, by their HTTP status. */
const CODES = { 403: "permission_denied", 404: "not_found", 422: "invalid_argument" };

export const READ_COMMITTED = "ISOLATION_LEVEL_READ_COMMITTED";
export const READ_UNCOMMITTED = "ISOLATION_LEVEL_READ_UNCOMMITTED";

/** Sends "login-needed" when the node asks for a login. After a change by the user, it sends "result" and "changed". */
export const events = new EventTarget();

/** A failed call. `code` is gRPC's status in lower case, or "unreachable". `reason` is Kafka's name of the error. */
class ApiError extends Error {
  constructor({ code = "unknown", message, reason = "", retryDelayMs, advice }) {
    super(message);
    Object.assign(this, { code, reason, retryDelayMs, advice });
  }
}

export const post = (path, request = {}, options) => send("POST", path, request, options);
/** Reads a path of the schema registry. */
export const get = (path, options) => send("GET", path, undefined, options);

/** An answer that lacks the `field`, if one is given, is taken for that of a proxy. */
async function send(method, path, request, { signal, authorization, field, timeoutMs = 2 * TIMEOUT_MS } = {}) {
  const session = localStorage.getItem(SESSION_KEY);
  const headers = {
    "content-type": "application/json",
    "client-id": "odradek-console",
    "connect-protocol-version": "1",
    "connect-timeout-ms": TIMEOUT_MS,
  };
  if (authorization ?? session) headers.authorization = authorization ?? `Session ${session}`;
  const timeout = AbortSignal.timeout(timeoutMs);
  let response, text;
  try {
    const either = signal ? AbortSignal.any([signal, timeout]) : timeout;
    response = await fetch(path, {
      method,
      headers,
      body: JSON.stringify(request),
      signal: either,
      redirect: "manual",
    });
    text = await response.text();
  } catch {
    signal?.throwIfAborted();
    throw new ApiError({ code: "unreachable", message: `the node at ${location.host} does not answer` });
  }
  const answer = jsonOf(text);
  if (response.ok && answer instanceof Object && (!field || field in answer)) return answer;
  if (answer?.error_code) Object.assign(answer, { code: CODES[response.status] ?? "unavailable", reason: "REGISTRY" });
  // Some proxies write their errors in JSON too. That of Kubernetes has a `reason`, and a number as its `code`.
  const isOfApi = typeof answer?.code === "string" && answer.reason;
  if (!isOfApi) throw new ApiError({ code: "unreachable", ...ofProxy(response, text) });
  if (response.status === 401 && !authorization) events.dispatchEvent(new Event("login-needed"));
  throw new ApiError(answer);
}

function jsonOf(text) {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Describes a response that is not the API's. Its body is quoted only if it is one plain sentence. */
function ofProxy({ status }, text) {
  const silent = `the node at ${location.host} does not answer`;
  // A redirect has the status 0.
  if (status < 400 || [401, 403, 511].includes(status)) {
    const advice = "Load this page again: the proxy may want a login.";
    return { message: `${silent}: a proxy answers in its place`, advice };
  }
  const said = `HTTP ${status}${/^[^<{\n]{1,200}$/.test(text.trim()) ? `: ${text.trim()}` : ""}`;
  if (status >= 500) return { message: `${silent} (${said})` };
  return { message: `the request did not reach the API (${said})`, advice: "Check the routes and limits of a proxy." };
}

/** Calls a method such as "TopicService/GetTopic". */
export const call = (method, request, options) => post(`odradek.v1.${method}`, request, options);

/**
 * Returns `field` of all pages of a list. `options.show` gets the items so far after each page.
 * `options.onPage` gets each response. The result has `errors` too: one for each coordinator whose items are missing.
 */
export async function list(method, field, request, { signal, show, onPage } = {}) {
  let items = [];
  let pageToken = "";
  const errors = new Set();
  do {
    const page = await call(method, { ...request, pageSize: PAGE_SIZE, pageToken }, { signal });
    onPage?.(page);
    for (const error of page.errors ?? []) errors.add(error.message);
    items = Object.assign(items.concat(page[field]), { errors: [...errors] });
    pageToken = page.nextPageToken;
    if (pageToken) show?.(items);
  } while (pageToken);
  return items;
}

/** Returns the offset at a position in each of the partitions, in their order; undefined where no leader answered. */
export async function offsetsAt(partitions, position, options) {
  if (!partitions.length) return [];
  const asked = partitions.map(({ topic, partition }) => ({ topic, partition, position }));
  const request = { partitions: asked, askLeaders: true, isolationLevel: READ_UNCOMMITTED };
  const response = await call("LogService/ListOffsets", request, options);
  return response.partitions.map((one) => (one.error ? undefined : Number(one.offset)));
}

/** Maps the items with a few calls at a time. The result of an item whose call fails is undefined. */
export async function callEach(items, ask) {
  const results = Array.from(items, () => undefined);
  const waiting = items.entries();
  const work = async () => {
    for (const [index, item] of waiting) results[index] = await ask(item).catch(orNothing);
  };
  await Promise.all([work(), work(), work()]);
  return results;
}

/** For `catch`: turns a failed call into undefined, where a page can do without its answer. */
function orNothing(error) {
  if (!(error instanceof ApiError)) throw error;
}

export async function logIn(authorization) {
  localStorage.setItem(SESSION_KEY, (await post("console/login", {}, { authorization })).session);
}

const endingSessions = () => JSON.parse(localStorage.getItem(ENDING_KEY) ?? "[]");
export const isLoggingOut = () => endingSessions().length > 0;

/** Stops using the session at once. `finishLogouts` ends it in the node. */
export function logOut() {
  const session = localStorage.getItem(SESSION_KEY);
  if (session) localStorage.setItem(ENDING_KEY, JSON.stringify([...endingSessions(), session]));
  localStorage.removeItem(SESSION_KEY);
}

/** Asks the node to end the sessions that were logged out of. One whose request is lost stays for the next call. */
export async function finishLogouts() {
  for (const session of endingSessions()) {
    const options = { authorization: `Session ${session}`, timeoutMs: LOGOUT_TIMEOUT_MS };
    if (!(await post("console/logout", {}, options).catch(orNothing))) return;
    localStorage.setItem(ENDING_KEY, JSON.stringify(endingSessions().filter((one) => one !== session)));
  }
}
