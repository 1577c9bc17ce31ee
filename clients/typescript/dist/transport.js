// Sends one HTTP request: through fetch, or through the dispatcher below Node's own fetch.
import { concat } from "./bytes.js";
import { env, now } from "./platform.js";
const UNDICI_CONNECT_TIMEOUT = 12_000; // ms; its default of 10 s, by a coarse timer
const CONNECT_STEPS = 10;
/** No byte of the request was sent. */
export class NotSent extends Error {
}
/** The lookup, the connect and the TLS handshake took longer than `limit` milliseconds. */
export class ConnectTimeout extends NotSent {
    constructor(limit) {
        super(`no connection within ${limit} ms`);
        this.limit = limit;
    }
}
/** A file of the client's settings cannot be used. */
export class BadFile extends NotSent {
    constructor(what, cause) {
        super(`${what} cannot be used: ${cause.message}`, { cause });
    }
}
export const newAbortError = () => Object.assign(new Error("the request was aborted"), { name: "AbortError" });
/**
 * Calls onTimeout when a connect has used up its time, unless the returned function is called first. The time is counted in
 * steps, and a step that comes late counts once: a blocked event loop must not make a healthy node look unreachable.
 */
export function startConnectTimeout(timeout, onTimeout) {
    let steps = CONNECT_STEPS, timer = setTimeout(tickConnectTimeout, timeout / CONNECT_STEPS);
    function tickConnectTimeout() {
        if (--steps)
            timer = setTimeout(tickConnectTimeout, timeout / CONNECT_STEPS);
        else
            onTimeout(new ConnectTimeout(timeout));
    }
    return () => clearTimeout(timer);
}
let decoder;
export const joinChunksAsUtf8Text = (parts) => (decoder ??= new TextDecoder()).decode(parts.length === 1 ? parts[0] : concat(parts));
let lastStoppedAt = -Infinity;
/** Returns for how many more milliseconds a stopped request may be connecting, which keeps the process alive. */
export const msUntilAbortedConnectsEnd = () => Math.max(0, lastStoppedAt + UNDICI_CONNECT_TIMEOUT - now());
export const fetchTransport = (fetch) => ({ base, path, method, headers, body }) => {
    const controller = new AbortController();
    async function fetchAndReadResponse() {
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
// Every version of undici keeps what setGlobalDispatcher was given under the first name, with the
// first handler interface. From version 8 that is a wrapper, and the second name has the original.
const DISPATCHERS = [Symbol.for("undici.globalDispatcher.1"), Symbol.for("undici.globalDispatcher.2")];
const dispatchers = globalThis;
let seenFetch, isNodeFetch = false;
/** Returns what the global fetch sends through, if that is Node's own and nobody has replaced it. */
export function undiciGlobalDispatcher() {
    if (seenFetch !== globalThis.fetch) {
        seenFetch = globalThis.fetch;
        isNodeFetch = typeof seenFetch === "function" && /internal\/deps\/undici|lazyUndici\(\)/.test(Function.prototype.toString.call(seenFetch));
        if (typeof Headers === "function")
            new Headers(); // makes Node load undici
    }
    return isNodeFetch ? dispatchers[DISPATCHERS[0]] : undefined;
}
/** Reports whether the global fetch sends even requests for this machine to the proxy in HTTP_PROXY. */
export function fetchObeysProxyEnvVars() {
    if ("Deno" in globalThis)
        return true; // the program may not be allowed to read the variables
    if ("Bun" in globalThis)
        return ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"].some(env);
    undiciGlobalDispatcher();
    return DISPATCHERS.some((name) => dispatchers[name]?.constructor?.name === "EnvHttpProxyAgent");
}
/** Returns the last value of a header in a list of names and values. Only names of the right length are decoded. */
function lastHeaderValue(fields, name) {
    for (let i = fields.length - 2; i >= 0; i -= 2) {
        if (fields[i].length === name.length && fields[i].toString().toLowerCase() === name.toLowerCase())
            return fields[i + 1].toString();
    }
    return undefined;
}
/** Sends as Node's fetch would, without the cost of its Request, Response and streams. */
export function sendThroughDispatcher(dispatcher, { base, path, method, headers, body, connectTimeout }) {
    let abort, stopped, fail, ended = false;
    function abortRequest(why) {
        if (!abort)
            lastStoppedAt = now();
        fail((stopped = why));
        abort?.(why);
    }
    let cancelConnectTimeout, connected;
    const response = new Promise((resolve, reject) => {
        const slash = base.indexOf("/", base.indexOf("//") + 2), parts = [];
        let status = 0, fields = [];
        fail = (why) => {
            ended = true;
            cancelConnectTimeout?.();
            reject(why);
        };
        dispatcher.dispatch({ origin: slash < 0 ? base : base.slice(0, slash), path: slash < 0 ? path : base.slice(slash) + path, method, headers, body }, {
            onConnect(given) {
                cancelConnectTimeout?.();
                connected?.();
                if (stopped)
                    given(stopped);
                else
                    abort = given;
            },
            onHeaders(code, lines) {
                status = code;
                fields = lines;
                return true;
            },
            onData: (part) => parts.push(part) > 0,
            onComplete() {
                ended = true;
                cancelConnectTimeout?.();
                connected?.();
                resolve({ status, header: (name) => lastHeaderValue(fields, name), text: joinChunksAsUtf8Text(parts) });
            },
            onError(why) {
                connected?.();
                fail(why);
            },
        });
    });
    const connecting = abort || ended ? undefined : new Promise((resolve) => (connected = resolve));
    if (connecting && connectTimeout !== undefined)
        cancelConnectTimeout = startConnectTimeout(connectTimeout, abortRequest);
    return { response, connecting, stop: () => abortRequest(newAbortError()) };
}
