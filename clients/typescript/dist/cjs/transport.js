"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.fetchTransport = exports.msUntilAbortedConnectsEnd = exports.joinChunksAsUtf8Text = exports.newAbortError = exports.BadFile = exports.ConnectTimeout = exports.NotSent = void 0;
exports.startConnectTimeout = startConnectTimeout;
exports.undiciGlobalDispatcher = undiciGlobalDispatcher;
exports.fetchObeysProxyEnvVars = fetchObeysProxyEnvVars;
exports.sendThroughDispatcher = sendThroughDispatcher;
// Sends one HTTP request: through fetch, or through the dispatcher below Node's own fetch.
const bytes_js_1 = require("./bytes.js");
const platform_js_1 = require("./platform.js");
const UNDICI_CONNECT_TIMEOUT = 12_000; // ms; its default of 10 s, by a coarse timer
const CONNECT_STEPS = 10;
/** No byte of the request was sent. */
class NotSent extends Error {
}
exports.NotSent = NotSent;
/** The lookup, the connect and the TLS handshake took longer than `limit` milliseconds. */
class ConnectTimeout extends NotSent {
    constructor(limit) {
        super(`no connection within ${limit} ms`);
        this.limit = limit;
    }
}
exports.ConnectTimeout = ConnectTimeout;
/** A file of the client's settings cannot be used. */
class BadFile extends NotSent {
    constructor(what, cause) {
        super(`${what} cannot be used: ${cause.message}`, { cause });
    }
}
exports.BadFile = BadFile;
const newAbortError = () => Object.assign(new Error("the request was aborted"), { name: "AbortError" });
exports.newAbortError = newAbortError;
/**
 * Calls onTimeout when a connect has used up its time, unless the returned function is called first. The time is counted in
 * steps, and a step that comes late counts once: a blocked event loop must not make a healthy node look unreachable.
 */
function startConnectTimeout(timeout, onTimeout) {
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
const joinChunksAsUtf8Text = (parts) => (decoder ??= new TextDecoder()).decode(parts.length === 1 ? parts[0] : (0, bytes_js_1.concat)(parts));
exports.joinChunksAsUtf8Text = joinChunksAsUtf8Text;
let lastStoppedAt = -Infinity;
/** Returns for how many more milliseconds a stopped request may be connecting, which keeps the process alive. */
const msUntilAbortedConnectsEnd = () => Math.max(0, lastStoppedAt + UNDICI_CONNECT_TIMEOUT - (0, platform_js_1.now)());
exports.msUntilAbortedConnectsEnd = msUntilAbortedConnectsEnd;
const fetchTransport = (fetch) => ({ base, path, method, headers, body }) => {
    const controller = new AbortController();
    async function fetchAndReadResponse() {
        const reply = await fetch(base + path, { method, headers, body, signal: controller.signal, redirect: "manual" });
        return { status: reply.status, header: (name) => reply.headers.get(name), text: await reply.text() };
    }
    return {
        response: fetchAndReadResponse(),
        stop() {
            lastStoppedAt = (0, platform_js_1.now)();
            controller.abort();
        },
    };
};
exports.fetchTransport = fetchTransport;
// Every version of undici keeps what setGlobalDispatcher was given under the first name, with the
// first handler interface. From version 8 that is a wrapper, and the second name has the original.
const DISPATCHERS = [Symbol.for("undici.globalDispatcher.1"), Symbol.for("undici.globalDispatcher.2")];
const dispatchers = globalThis;
let seenFetch, isNodeFetch = false;
/** Returns what the global fetch sends through, if that is Node's own and nobody has replaced it. */
function undiciGlobalDispatcher() {
    if (seenFetch !== globalThis.fetch) {
        seenFetch = globalThis.fetch;
        isNodeFetch = typeof seenFetch === "function" && /internal\/deps\/undici|lazyUndici\(\)/.test(Function.prototype.toString.call(seenFetch));
        if (typeof Headers === "function")
            new Headers(); // makes Node load undici
    }
    return isNodeFetch ? dispatchers[DISPATCHERS[0]] : undefined;
}
/** Reports whether the global fetch sends even requests for this machine to the proxy in HTTP_PROXY. */
function fetchObeysProxyEnvVars() {
    if ("Deno" in globalThis)
        return true; // the program may not be allowed to read the variables
    if ("Bun" in globalThis)
        return ["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"].some(platform_js_1.env);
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
function sendThroughDispatcher(dispatcher, { base, path, method, headers, body, connectTimeout }) {
    let abort, stopped, fail, ended = false;
    function abortRequest(why) {
        if (!abort)
            lastStoppedAt = (0, platform_js_1.now)();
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
                resolve({ status, header: (name) => lastHeaderValue(fields, name), text: (0, exports.joinChunksAsUtf8Text)(parts) });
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
    return { response, connecting, stop: () => abortRequest((0, exports.newAbortError)()) };
}
