/**
 * Guards the requests of a web service by their Idempotency-Key. This is for handlers that get
 * a Request and return a Response: Hono, Next, Deno, Bun and edge runtimes. For Express use
 * "onced/express".
 *
 *     import { onced } from "onced";
 *     import { idempotent } from "onced/web";
 *
 *     export const POST = idempotent(onced(), { caller: (request) => userOf(request) }, async (request) => {...});
 *
 * Keys, digests and recorded answers are the same as those of the gateway and of the middleware
 * in other languages (docs/gateways.md), so each of them can replay what another has recorded.
 */
import { canonical, digest } from "./canonical.js";
import { Failed, NotReplayable, NotStarted, OncedError, Refused, Uncertain, Unrecorded } from "./errors.js";
import type { Duration } from "./duration.js";
import { Cluster, Hold } from "./hold.js";
import { Client } from "./index.js";
import { Unreadable } from "./nodes.js";
import type { Call, Probe } from "./types.js";
import { hmac, now, sha256 } from "./platform.js";

/** Which requests are guarded, and how. */
export interface Rules<R> {
  /**
   * Returns who sent a request, as a value that never changes, such as a user's number.
   * Different callers can then use the same key, and do not see each other's answers. Use
   * "none" if there is only one caller, or if all may see each other's answers.
   */
  caller: "none" | ((request: R) => string | number | null | undefined | Promise<string | number | null | undefined>);
  /** The guarded methods. Default: POST, PUT, PATCH and DELETE. */
  methods?: string[];
  /**
   * Whether a request without a key is refused. If false, it passes unguarded. Default: true.
   */
  keyRequired?: boolean;
  /** How long an answer is replayed. */
  ttl?: Duration;
  /** How long a duplicate waits for the first answer. Default: it gets 409 at once. */
  wait?: Duration;
  /**
   * Finds out what happened to a request whose handler threw an error or died, when the request
   * is repeated. It gets the key that was sent, and `caller`: as members of the record, or in
   * the URL. Its `response` is JSON, or an answer as in docs/gateways.md.
   */
  probe?: Probe;
  /** How long a key stays claimed if the program dies. Default: 40 s. */
  lease?: Duration;
  /** The largest body that is guarded. Default: 1 MiB. */
  maxBody?: number;
}

type Headers_ = [name: string, value: string][];

/** A request, independent of the framework. */
export interface Incoming {
  method: string;
  path: string;
  query: string;
  headers: Headers_;
  body: Uint8Array;
  /** The body as JSON, if it has already been parsed. */
  json?: unknown;
}

/** A complete answer. */
export interface Outgoing {
  status: number;
  headers: Headers_;
  body: Uint8Array;
}

const NEVER_KEPT = [ // headers that belong to one connection, one caller or one moment
  "Connection", "Keep-Alive", "Proxy-Connection", "Proxy-Authenticate", "Proxy-Authorization", "Proxy-Authentication-Info", "Te",
  "Trailer", "Transfer-Encoding", "Upgrade", "Set-Cookie", "Set-Cookie2", "Authorization", "Www-Authenticate", "Date", "Server",
  "Content-Length", "X-Correlation-Id", "Idempotent-Replayed", "Onced-Outcome", "Onced-Response-Omitted",
];
// Headers with these words in their names choose an account. For another account it is another
// request.
const ACCOUNT = /account|tenant|org|project|workspace|merchant|company|behalf|impersonat|stripecontext/;
const OVERRIDES = ["X-Http-Method-Override", "X-Http-Method", "X-Method-Override"];
const STATUS: Record<string, number> = {
  idempotency_key_missing: 400, idempotency_key_invalid: 400, invalid_request: 400, request_too_large: 413,
  idempotency_key_expired: 410, idempotency_key_conflict: 422, idempotency_other_credentials: 422, caller_unknown: 401,
  idempotency_in_flight: 409, idempotency_uncertain: 409, idempotency_cancelled: 409, idempotency_duplicate: 409,
  idempotency_held: 409, quota_exceeded: 429, overloaded: 503, idempotency_unavailable: 503,
};
const WAIT_HELPS = ["idempotency_in_flight", "quota_exceeded", "overloaded", "idempotency_unavailable"];
const POLICY_AGE = 30_000, DECIDED = 3000; // ms; DECIDED is for a claim, and for recording an answer

const encoder = new TextEncoder();
const bytesOf = (text: string) => encoder.encode(text);

/** Returns the name of a header in the form Http-Header. */
export const headerName = (name: string): string => name.toLowerCase().replace(/(^|-)[a-z]/g, (c) => c.toUpperCase());

/** Joins texts, each with its length, so that different lists never have the same bytes. */
function parts(texts: (string | Uint8Array)[]): Uint8Array {
  return concat(texts.map((text) => (typeof text === "string" ? bytesOf(text) : text)).flatMap((b) => {
    const length = new Uint8Array(8);
    new DataView(length.buffer).setUint32(4, b.length);
    return [length, b];
  }));
}

function concat(list: Uint8Array[]): Uint8Array {
  const all = new Uint8Array(list.reduce((sum, b) => sum + b.length, 0));
  list.reduce((at, b) => (all.set(b, at), at + b.length), 0);
  return all;
}

/**
 * Returns the key of the record if the client's own key is not valid in the API, or belongs to
 * one of several callers.
 */
export async function storedKey(sent: string, caller = ""): Promise<string> {
  if (!caller && /^[A-Za-z0-9._:-]{8,256}$/.test(sent) && !/^(sent|caller|trade):/.test(sent)) return sent;
  return (caller ? "caller:" : "sent:") + (await sha256(concat([bytesOf("onced stored key 1\n"), parts(caller ? [sent, caller] : [sent])])));
}

/** Reports whether an identity is a typical value for "not signed in". */
const nobody = (identity: string) => /^(null|\(null\)|nil|none|undefined)?$/i.test(identity.replace(/^[ \-0]+|[ \-0]+$/g, ""));

interface Policy {
  epoch: number;
  formers: string[];
  limit: number;
}

/** Answers each request with a key once. */
export class Guard<R> {
  readonly maxBody: number;
  private readonly cluster: Cluster;
  private readonly rule: string;
  private policy?: Policy & { asked: number };

  constructor(private readonly client: Client, private readonly rules: Rules<R>) {
    if (rules?.caller !== "none" && typeof rules?.caller !== "function") {
      throw new TypeError('caller: name a function that tells who sent a request, or "none" if there is one caller alone');
    }
    this.rule = rules.caller === "none" ? "none" : "function";
    if (this.rule === "function" && typeof rules.probe?.ask === "string" && !rules.probe.ask.includes("{caller}")) {
      throw new TypeError("probe: its URL needs {caller}, as two callers may use the same key: one would be told what the other did");
    }
    this.maxBody = rules.maxBody ?? 1 << 20;
    this.cluster = new Cluster(client.cluster.nodes, DECIDED, DECIDED);
  }

  /** Reports whether a request must go through serve. */
  guards(method: string, keyed: boolean): boolean {
    return (this.rules.methods ?? ["POST", "PUT", "PATCH", "DELETE"]).includes(method.toUpperCase()) && (keyed || this.rules.keyRequired !== false);
  }

  /**
   * Answers a request: with handle if it is the first, otherwise with the recorded answer. If
   * handle was called, its answer goes to the caller with the headers in `first`.
   */
  async serve(request: Incoming, of: R, handle: () => Promise<Outgoing>): Promise<{ first: Headers_ } | { answer: Outgoing }> {
    let claimed;
    try {
      claimed = await this.cluster.claim(await this.call(request, of)).catch(async (e) => {
        if (e.code !== "idempotency_caller_changed") throw e;
        this.policy = undefined; // it is out of date: form the key again
        return this.cluster.claim(await this.call(request, of));
      });
    } catch (e) {
      if (e instanceof Failed) return { answer: replay(e.response, e.code) };
      if (e instanceof NotReplayable) return { answer: problem(new Refused("idempotency_duplicate", "it was answered before, and the answer was not kept")) };
      if (e instanceof Refused || e instanceof Uncertain || e instanceof NotStarted) return { answer: problem(e) };
      throw e;
    }
    if ("value" in claimed) return { answer: replay(claimed.value) };
    const { hold } = claimed;
    let answer: Outgoing;
    try {
      answer = await handle();
    } catch (e) {
      await hold.failWith(e);
      throw e;
    }
    return { first: [["Idempotent-Replayed", "false"], ["Onced-Outcome", await this.settle(hold, answer)]] };
  }

  /** Records the outcome that an answer stands for (docs/gateways.md has the table). */
  private async settle(hold: Hold, answer: Outgoing): Promise<string> {
    const { status } = answer;
    const recorded = record(answer, this.policy?.limit ?? 0);
    const say = async (by: Hold): Promise<string> => {
      let told: OncedError;
      if ([401, 403, 407, 425, 429].includes(status)) told = await by.release(new NotStarted(undefined, { unbound: status < 425 }));
      else if (status >= 400 && status < 500 && status !== 408 && status !== 409) told = await by.fail(new Failed(`http_${status}`, recorded));
      else if (status < 200 || status >= 400) told = await by.failWith(new Error(`the answer was ${status}`));
      else return by.commit(recorded).then(() => "committed", () => "unrecorded");
      if (told instanceof Unrecorded) return "unrecorded";
      return told instanceof NotStarted ? "released" : told instanceof Failed ? "failed" : "uncertain";
    };
    const outcome = await say(hold);
    // The caller gets the answer anyway, and it is recorded in the background.
    if (outcome === "unrecorded") this.client.cluster.start(say(this.client.past(hold.attempt.key, hold.attempt.token)));
    return outcome;
  }

  private async call(request: Incoming, of: R): Promise<Call> {
    const sent = sentKey(request.headers.filter(([name]) => name === "Idempotency-Key").map(([, value]) => value));
    if (request.body.length > this.maxBody) throw new Refused("request_too_large", `the body is larger than the ${this.maxBody} bytes that are guarded`);
    let identity = "";
    if (this.rules.caller !== "none") {
      try {
        identity = String((await this.rules.caller(of)) ?? "");
      } catch {
        // nobody
      }
      if (nobody(identity)) throw new Refused("caller_unknown", "it is not known who sent the request; nothing was run");
    }
    const policy = await this.agree(), key = await storedKey(sent, identity), more: Record<string, unknown> = { callerEpoch: policy.epoch || undefined };
    if (policy.formers.length) {
      more.formerKeys = await Promise.all(policy.formers.map((former) => storedKey(sent, former === "function" ? identity : "")));
    }
    if (identity) more.credentialHash = `sha256-${await hmac(`onced identity 1\nfunction\n${identity}`, `0  ${sent}`)}`;
    if (key !== sent && /^[\da-f]{8}-[\da-f]{4}-7[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/i.test(sent)) {
      more.keyBornMs = parseInt(sent.slice(0, 13).replace("-", ""), 16); // a UUIDv7 contains the time when it was created
    }
    const { ttl, wait, lease } = this.rules, probe = this.rules.probe && { ...this.rules.probe, asked: { key: sent, caller: identity } };
    return { key, operation: await operation(request), request: await digested(request), ttl, wait, lease: lease ?? "40s", more, probe };
  }

  /**
   * Makes sure that the namespace identifies callers in the same way as this guard. Otherwise a
   * repeated request could run twice.
   */
  private async agree(): Promise<Policy> {
    if (this.policy && now() - this.policy.asked < POLICY_AGE) return this.policy;
    let told = await this.namespace();
    if (!told.policy.caller) {
      try {
        told = await this.namespace({ caller: this.rule }, told.version);
      } catch (e) {
        if (!["idempotency_stale_version", "forbidden"].includes((e as Refused).code)) throw e;
        told = await this.namespace();
      }
    }
    const formers: string[] = told.formerCallers ?? [];
    if (told.policy.caller !== this.rule || formers.some((former) => !["", "none", "function"].includes(former))) {
      console.error(`onced: namespace ${told.name} tells callers apart by "${told.policy.caller ?? ""}" ${formers}, and this service by "${this.rule}": ` +
        `onced ns set ${told.name} --caller ${this.rule}`);
      throw new Refused("idempotency_unavailable", "the service and its namespace tell callers apart in different ways; nothing was run");
    }
    this.policy = { epoch: told.callerEpoch, formers, limit: told.policy.maxResponseBytes || 1 << 16, asked: now() };
    return this.policy;
  }

  private namespace(body?: Record<string, unknown>, version?: number): Promise<any> {
    return this.cluster.nodes.call({ op: "", method: body ? "PUT" : "GET", body, version, deadline: now() + DECIDED }, (answer) => {
      if (!answer.body.name || !answer.body.policy) throw new Unreadable("an answer that is no namespace");
      return answer.body;
    });
  }
}

/**
 * Returns the key from the Idempotency-Key header, plain or in quotes. There is no fallback: a
 * part of a key, or one of two keys, would be a different key.
 */
function sentKey(lines: string[]): string {
  if (!lines.length) throw new Refused("idempotency_key_missing", "the request has no Idempotency-Key header: send one that names this intent");
  let text = lines[0].trim();
  const quoted = /^"((?:[ !#-[\]-~]|\\["\\])*)"$/.exec(text);
  if (quoted) text = quoted[1].replace(/\\(.)/g, "$1");
  else if (/^"|,/.test(text)) throw new Refused("idempotency_key_invalid", "the Idempotency-Key header has more than one key, or a broken one: send exactly one");
  if (lines.length > 1 || text.length > 255 || /[\p{C}\p{Zl}\p{Zp}]/u.test(text)) {
    throw new Refused("idempotency_key_invalid", "an Idempotency-Key has 1 to 255 printable characters, and is there once");
  }
  if (!text.trim()) throw new Refused("idempotency_key_missing", "the Idempotency-Key header is empty: send a key that names this intent");
  return text;
}

async function operation(request: Incoming): Promise<string> {
  const name = `${request.method.toUpperCase()} ${request.path}`;
  return /^[ -~]{0,128}$/.test(name) ? name : `${request.method.toUpperCase()} ${await digest(name)}`;
}

/**
 * Returns what makes one request different from another: its query, its body, and the account
 * that it chooses.
 */
async function digested(request: Incoming): Promise<Record<string, unknown>> {
  const lines = (name: string) => request.headers.filter((h) => h[0] === name).map((h) => h[1]);
  const what: Record<string, unknown> = { query: request.query, contentType: lines("Content-Type") };
  const encoding = lines("Content-Encoding"), media = lines("Content-Type").length === 1 ? lines("Content-Type")[0] : "";
  if (encoding.length) what.contentEncoding = encoding;
  const account = [...request.headers].sort((a, b) => (a[0] < b[0] ? -1 : a[0] > b[0] ? 1 : 0))
    .filter(([name]) => ACCOUNT.test(name.toLowerCase().replace(/[-_.]/g, "")) && !name.startsWith("Sec-")).flat();
  const host = lines("Host").join("");
  // An IP address chooses no account: it is that of one of several equal servers.
  if (host && !/^(\d+\.\d+\.\d+\.\d+|\[.*\])(:\d*)?$/.test(host)) account.push("Host", host.toLowerCase());
  if (account.length) what.account = account;
  const methods = OVERRIDES.flatMap(lines);
  if (methods.length) what.method = methods;
  if (request.body.length && !encoding.length && /^[^;]*[/+]json *(;|$)/i.test(media)) {
    try {
      what.json = await digest(request.json ?? exactJson(new TextDecoder("utf-8", { fatal: true }).decode(request.body)));
      return what;
    } catch {
      // compare the bytes
    }
  }
  // Clients use a new boundary for each try.
  const boundary = /^(multipart\/[\w.+-]+); *boundary="?([^";]+)"?$/i.exec(media);
  if (boundary) {
    const text = (b: Uint8Array) => Array.from(b, (c) => String.fromCharCode(c)).join("");
    const split = `\r\n${text(request.body)}`.split(`\r\n--${boundary[2]}`).map((part) => Uint8Array.from(part, (c) => c.charCodeAt(0)));
    if (split.length > 2) {
      return { ...what, contentType: [boundary[1].toLowerCase()], parts: await sha256(parts(split)) };
    }
  }
  what.raw = await sha256(request.body);
  return what;
}

/** Parses JSON, and refuses numbers that JavaScript would change. */
function exactJson(text: string): unknown {
  for (const [number] of text.replace(/"(?:[^"\\]|\\.)*"/g, '""').matchAll(/-?\d[\d.eE+-]*/g)) {
    if (number.replace(/[eE].*|[-.]|^0+/g, "").length > 15) throw new TypeError(`the number ${number}`);
  }
  return JSON.parse(text);
}

const base64 = (b: Uint8Array) => btoa(Array.from(b, (c) => String.fromCharCode(c)).join(""));
/**
 * Encodes bytes as text that does not look like a secret, so that redaction does not change it.
 */
const grouped = (b: Uint8Array) => base64(b).replace(/.{12}(?=.)/g, "$& ");
const ungrouped = (text: string) => Uint8Array.from(atob(text.replace(/ /g, "")), (c) => c.charCodeAt(0));
const latin1 = (text: string) => Uint8Array.from(text, (c) => c.charCodeAt(0));

/** Returns an answer as it is recorded, without its body if that is too large. */
function record(answer: Outgoing, limit: number): Record<string, unknown> {
  const gone = answer.headers.filter(([name]) => name === "Connection").flatMap(([, value]) => value.split(",").map((name) => headerName(name.trim())));
  const kept = answer.headers.filter(([name]) => !NEVER_KEPT.includes(name) && !gone.includes(name)).sort((a, b) => (a[0] < b[0] ? -1 : a[0] > b[0] ? 1 : 0));
  const recorded = { status: answer.status, headersBase64: kept.map(([name, value]) => grouped(latin1(`${name}: ${value}`))) };
  const fits = [{ ...recorded, bodyBase64: grouped(answer.body) }, recorded].find((form) => canonical(form).length <= limit);
  return fits ?? { status: answer.status, headers: [] };
}

/**
 * Converts a recorded outcome back to an answer. It was recorded by a gateway, or by a person.
 */
function replay(recorded: any, failure?: string): Outgoing {
  let status = failure === undefined ? 200 : Number(/^http_([45]\d\d)$/.exec(failure)?.[1] ?? 422);
  let body = recorded;
  const headers: Headers_ = [];
  if (typeof recorded?.status === "number") {
    status = recorded.status;
    const told = recorded.headers ?? [];
    headers.push(...(Array.isArray(told) ? told : Object.entries<string>(told)));
    for (const line of recorded.headersBase64 ?? []) {
      const [, name, value] = /^(.*?): ([^]*)$/.exec(String.fromCharCode(...ungrouped(line))) ?? [];
      headers.push([name, value]);
    }
    body = recorded.bodyBase64 === undefined ? recorded.body : ungrouped(recorded.bodyBase64);
  }
  const omitted = body === undefined;
  if (!omitted && body !== null && typeof body !== "string" && !(body instanceof Uint8Array)) {
    body = JSON.stringify(body);
    if (!headers.some(([name]) => name === "Content-Type")) headers.push(["Content-Type", "application/json"]);
  }
  const bytes = body instanceof Uint8Array ? body : bytesOf(body ?? "");
  const kept: Headers_ = [...headers.filter(([name]) => !NEVER_KEPT.includes(name)), ["Idempotent-Replayed", "true"]];
  if (omitted) kept.push(["Onced-Response-Omitted", "true"]);
  return { status, headers: kept, body: bytes };
}

/** Returns the answer for a request that was not run. */
function problem(error: OncedError): Outgoing {
  let code = error.code, detail = error instanceof Refused ? error.detail : error.message;
  if (!(code in STATUS)) {
    // Problems between this service and the cluster are not shown to its callers.
    console.error(`onced: the cluster refuses this service: ${error.message}`);
    [code, detail] = ["idempotency_unavailable", "the cluster refuses this service, whose log says why; nothing was run"];
  }
  const status = STATUS[code], retryable = WAIT_HELPS.includes(code);
  const title = code.replace(/_/g, " ").replace(/^./, (c) => c.toUpperCase());
  const safeNewKey = ["idempotency_key_missing", "idempotency_key_invalid", "idempotency_cancelled"].includes(code);
  const headers: Headers_ = [["Content-Type", "application/problem+json"], ["Cache-Control", "no-store"]];
  if (retryable) headers.push(["Retry-After", String(Math.max(1, Math.ceil(((error as Refused).retryAfter || 0) / 1000)))]);
  return { status, headers, body: bytesOf(JSON.stringify({ type: `https://onced.dev/problems/${code}`, title, status, detail, code, retryable, safeNewKey })) };
}

/**
 * Guards a handler that gets a Request and returns a Response. Further arguments, such as the
 * context of a route, are passed on.
 */
export function idempotent<R extends Request, A extends unknown[]>(
  client: Client, rules: Rules<R>, handler: (request: R, ...more: A) => Response | Promise<Response>,
): (request: R, ...more: A) => Promise<Response> {
  const guard = new Guard(client, rules);
  return async (request, ...more) => {
    if (!guard.guards(request.method, request.headers.has("Idempotency-Key"))) return handler(request, ...more);
    const url = new URL(request.url), headers: Headers_ = [];
    request.headers.forEach((value, name) => headers.push([headerName(name), value]));
    if (!request.headers.has("Host")) headers.push(["Host", url.host]);
    const body = new Uint8Array(await request.clone().arrayBuffer());
    let first!: Response, bytes!: Uint8Array;
    const served = await guard.serve({ method: request.method, path: url.pathname, query: url.search.slice(1), headers, body }, request, async () => {
      first = await handler(request, ...more);
      bytes = new Uint8Array(await first.arrayBuffer());
      const answered: Headers_ = [];
      first.headers.forEach((value, name) => answered.push([headerName(name), value]));
      return { status: first.status, headers: answered, body: bytes };
    });
    const status = "first" in served ? first.status : served.answer.status;
    const answer = new Headers("first" in served ? first.headers : served.answer.headers);
    if ("first" in served) served.first.forEach(([name, value]) => answer.set(name, value));
    else bytes = served.answer.body;
    return new Response([204, 205, 304].includes(status) ? null : bytes, { status, headers: answer });
  };
}
