// Sends one HTTP request: through fetch, or through the dispatcher below Node's own fetch.
import { concat } from "./bytes.js";
import { Fetch, env, now } from "./platform.js";

const UNDICI_CONNECT_TIMEOUT = 12_000; // ms; its default of 10 s, by a coarse timer
const CONNECT_STEPS = 10;

export interface HttpRequest {
  /** The endpoint, which may have a path of its own. */
  base: string;
  path: string;
  method: string;
  headers: Record<string, string>;
  body?: string;
  /** Milliseconds for the lookup, the connect and the TLS handshake. Fetch cannot limit them. */
  connectTimeout?: number;
}

export interface HttpResponse {
  status: number;
  header(name: string): string | null | undefined;
  text: string;
}

/** A request in flight. It is stopped without an AbortSignal, which costs more than the rest of a call. */
export interface InFlightRequest<T> {
  response: Promise<T>;
  /** Set if it may have to open a connection. It is resolved when that has succeeded or failed, which can be after `stop`. */
  connecting?: Promise<void>;
  stop(): void;
}

export type Transport = (request: HttpRequest) => InFlightRequest<HttpResponse>;

/** No byte of the request was sent. */
export class NotSent extends Error {}

/** The lookup, the connect and the TLS handshake took longer than `limit` milliseconds. */
export class ConnectTimeout extends NotSent {
  constructor(readonly limit: number) {
    super(`no connection within ${limit} ms`);
  }
}

/** A file of the client's settings cannot be used. */
export class BadFile extends NotSent {
  constructor(what: string, cause: unknown) {
    super(`${what} cannot be used: ${(cause as Error).message}`, { cause });
  }
}

export const newAbortError = (): Error => Object.assign(new Error("the request was aborted"), { name: "AbortError" });

/**
 * Calls onTimeout when a connect has used up its time, unless the returned function is called first. The time is counted in
 * steps, and a step that comes late counts once: a blocked event loop must not make a healthy node look unreachable.
 */
export function startConnectTimeout(timeout: number, onTimeout: (why: Error) => void): () => void {
  let steps = CONNECT_STEPS, timer = setTimeout(tickConnectTimeout, timeout / CONNECT_STEPS);
  function tickConnectTimeout(): void {
    if (--steps) timer = setTimeout(tickConnectTimeout, timeout / CONNECT_STEPS);
    else onTimeout(new ConnectTimeout(timeout));
  }
  return () => clearTimeout(timer);
}

let decoder: TextDecoder | undefined;

export const joinChunksAsUtf8Text = (parts: Uint8Array[]): string => (decoder ??= new TextDecoder()).decode(parts.length === 1 ? parts[0] : concat(parts));

let lastStoppedAt = -Infinity;

/** Returns for how many more milliseconds a stopped request may be connecting, which keeps the process alive. */
export const msUntilAbortedConnectsEnd = (): number => Math.max(0, lastStoppedAt + UNDICI_CONNECT_TIMEOUT - now());

export const fetchTransport = (fetch: Fetch): Transport => ({ base, path, method, headers, body }) => {
  const controller = new AbortController();
  async function fetchAndReadResponse(): Promise<HttpResponse> {
    const reply = await fetch(base + path, { method, headers, body, signal: controller.signal, redirect: "manual" });
    return { status: reply.status, header: (name) => reply.headers.get(name), text: await reply.text() };
  }
  return {
    response: fetchAndReadResponse(),
    stop() {
      lastStoppedAt = now();
      controller.abort();
    },
  };
};

interface Dispatcher {
  dispatch(request: object, handler: object): unknown;
}

// Every version of undici keeps what setGlobalDispatcher was given under the first name, with the
// first handler interface. From version 8 that is a wrapper, and the second name has the original.
const DISPATCHERS = [Symbol.for("undici.globalDispatcher.1"), Symbol.for("undici.globalDispatcher.2")];
const dispatchers = globalThis as unknown as Record<symbol, Dispatcher | undefined>;
let seenFetch: unknown, isNodeFetch = false;

/** Returns what the global fetch sends through, if that is Node's own and nobody has replaced it. */
export function undiciGlobalDispatcher(): Dispatcher | undefined {
  if (seenFetch !== globalThis.fetch) {
    seenFetch = globalThis.fetch;
    isNodeFetch = typeof seenFetch === "function" && /internal\/deps\/undici|lazyUndici\(\)/.test(Function.prototype.toString.call(seenFetch));
    if (typeof Headers === "function") new Headers(); // makes Node load undici
  }
  return isNodeFetch ? dispatchers[DISPATCHERS[0]] : undefined;
}

/** Reports whether the global fetch sends even requests for this machine to the proxy in HTTP_PROXY. */
export function fetchObeysProxyEnvVars(): boolean {
  if ("Deno" in globalThis) return true; // the program may not be allowed to read the variables
  if ("Bun" in globalThis) return ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"].some(env);
  undiciGlobalDispatcher();
  return DISPATCHERS.some((name) => dispatchers[name]?.constructor?.name === "EnvHttpProxyAgent");
}

type Field = string | Uint8Array;

/** Returns the last value of a header in a list of names and values. Only names of the right length are decoded. */
function lastHeaderValue(fields: Field[], name: string): string | undefined {
  for (let i = fields.length - 2; i >= 0; i -= 2) {
    if (fields[i].length === name.length && fields[i].toString().toLowerCase() === name.toLowerCase()) return fields[i + 1].toString();
  }
  return undefined;
}

/** Sends as Node's fetch would, without the cost of its Request, Response and streams. */
export function sendThroughDispatcher(dispatcher: Dispatcher, { base, path, method, headers, body, connectTimeout }: HttpRequest): InFlightRequest<HttpResponse> {
  let abort: ((why: Error) => void) | undefined, stopped: Error | undefined, fail: (why: Error) => void, ended = false;
  function abortRequest(why: Error): void {
    if (!abort) lastStoppedAt = now();
    fail((stopped = why));
    abort?.(why);
  }

  let cancelConnectTimeout: (() => void) | undefined, connected: (() => void) | undefined;
  const response = new Promise<HttpResponse>((resolve, reject) => {
    const slash = base.indexOf("/", base.indexOf("//") + 2), parts: Uint8Array[] = [];
    let status = 0, fields: Field[] = [];
    fail = (why) => {
      ended = true;
      cancelConnectTimeout?.();
      reject(why);
    };

    dispatcher.dispatch({ origin: slash < 0 ? base : base.slice(0, slash), path: slash < 0 ? path : base.slice(slash) + path, method, headers, body }, {
      onConnect(given: (why: Error) => void) { // called before anything is written
        cancelConnectTimeout?.();
        connected?.();
        if (stopped) given(stopped);
        else abort = given;
      },
      onHeaders(code: number, lines: Field[]) {
        status = code;
        fields = lines;
        return true;
      },
      onData: (part: Uint8Array) => parts.push(part) > 0,
      onComplete() {
        ended = true;
        cancelConnectTimeout?.();
        connected?.();
        resolve({ status, header: (name) => lastHeaderValue(fields, name), text: joinChunksAsUtf8Text(parts) });
      },
      onError(why: Error) {
        connected?.();
        fail(why);
      },
    });
  });

  const connecting = abort || ended ? undefined : new Promise<void>((resolve) => (connected = resolve));
  if (connecting && connectTimeout !== undefined) cancelConnectTimeout = startConnectTimeout(connectTimeout, abortRequest);
  return { response, connecting, stop: () => abortRequest(newAbortError()) };
}
