"use strict";
// Functions that differ between runtimes, or are missing in some.
var __createBinding = (this && this.__createBinding) || (Object.create ? (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    var desc = Object.getOwnPropertyDescriptor(m, k);
    if (!desc || ("get" in desc ? !m.__esModule : desc.writable || desc.configurable)) {
      desc = { enumerable: true, get: function() { return m[k]; } };
    }
    Object.defineProperty(o, k2, desc);
}) : (function(o, m, k, k2) {
    if (k2 === undefined) k2 = k;
    o[k2] = m[k];
}));
var __setModuleDefault = (this && this.__setModuleDefault) || (Object.create ? (function(o, v) {
    Object.defineProperty(o, "default", { enumerable: true, value: v });
}) : function(o, v) {
    o["default"] = v;
});
var __importStar = (this && this.__importStar) || (function () {
    var ownKeys = function(o) {
        ownKeys = Object.getOwnPropertyNames || function (o) {
            var ar = [];
            for (var k in o) if (Object.prototype.hasOwnProperty.call(o, k)) ar[ar.length] = k;
            return ar;
        };
        return ownKeys(o);
    };
    return function (mod) {
        if (mod && mod.__esModule) return mod;
        var result = {};
        if (mod != null) for (var k = ownKeys(mod), i = 0; i < k.length; i++) if (k[i] !== "default") __createBinding(result, mod, k[i]);
        __setModuleDefault(result, mod);
        return result;
    };
})();
Object.defineProperty(exports, "__esModule", { value: true });
exports.now = exports.nextTurn = exports.holder = exports.env = exports.isServer = exports.inBrowser = exports.nodeBuffer = exports.builtinModule = exports.node = void 0;
exports.hex = hex;
exports.sha256AtOnce = sha256AtOnce;
exports.sha256 = sha256;
exports.hmac = hmac;
exports.randomId = randomId;
exports.override = override;
exports.onAbort = onAbort;
exports.sleep = sleep;
/**
 * Loads a module of Node. The name is hidden from bundlers, which would look for it in
 * packages.
 */
const node = async (name) => (typeof process !== "undefined" && process.getBuiltinModule?.(name)) || Promise.resolve(`${`node:${name}`}`).then(s => __importStar(require(s)));
exports.node = node;
/** Returns a module of Node without waiting, if the runtime has it. */
const builtinModule = (name) => (typeof process === "undefined" ? undefined : process.getBuiltinModule?.(name));
exports.builtinModule = builtinModule;
/** Returns Node's class Buffer, if the runtime has it. */
const nodeBuffer = () => globalThis.Buffer;
exports.nodeBuffer = nodeBuffer;
exports.inBrowser = "document" in globalThis || "importScripts" in globalThis;
/** Reports whether requests may share connections and queues. In edge runtimes each has its own, which end with it. */
const isServer = () => typeof process !== "undefined" && Boolean(process.pid) && !("EdgeRuntime" in globalThis) && globalThis.navigator?.userAgent !== "Cloudflare-Workers";
exports.isServer = isServer;
/** Returns a variable without the white space around it, such as the line break that ends a secret. */
const env = (name) => (typeof process === "undefined" ? undefined : process.env?.[name]?.trim() || undefined);
exports.env = env;
let ownName;
/** Returns who claims a key, for people. */
const holder = () => ownName ?? findHolder().then((name) => (ownName = name));
exports.holder = holder;
async function findHolder() {
    if (typeof process === "undefined" || !process.pid) {
        return "a program in JavaScript";
    }
    const host = await (0, exports.node)("os").then((os) => os.hostname(), () => "unknown-host");
    return `${host} pid ${process.pid} ${(process.argv?.[1] ?? "node").split(/[\\/]/).pop()}`.replace(/[^ -~]/g, " ").slice(0, 200).trim();
}
const HEX = Array.from({ length: 256 }, (_, b) => b.toString(16).padStart(2, "0"));
function hex(bytes) {
    let text = "";
    for (const b of bytes instanceof Uint8Array ? bytes : new Uint8Array(bytes))
        text += HEX[b];
    return text;
}
let hashes;
/** Web Crypto hands each digest to another thread, which costs more than a small one itself. */
const nativeHashes = () => (hashes ??= (typeof process !== "undefined" && Boolean(process.pid) && process.getBuiltinModule?.("crypto")) || false);
/** Returns undefined if the digest needs Web Crypto. */
function sha256AtOnce(data) {
    const native = data.length <= 1 << 16 && nativeHashes();
    return native ? native.hash?.("sha256", data) ?? native.createHash("sha256").update(data).digest("hex") : undefined;
}
async function sha256(data) {
    const known = sha256AtOnce(data);
    if (known)
        return known;
    const bytes = typeof data === "string" ? new TextEncoder().encode(data) : data;
    return hex(await crypto.subtle.digest("SHA-256", bytes));
}
async function hmac(secret, text) {
    const native = nativeHashes();
    if (native)
        return native.createHmac("sha256", secret).update(text).digest("hex");
    const { subtle } = crypto;
    const encoder = new TextEncoder();
    const key = await subtle.importKey("raw", encoder.encode(secret), { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
    return hex(await subtle.sign("HMAC", key, encoder.encode(text)));
}
const ID_LENGTH = 32;
const oneId = new Uint8Array(ID_LENGTH / 2), manyIds = new Uint8Array(16 * oneId.length);
let drawn; // digits that no id has used yet
function draw(bytes) {
    crypto.getRandomValues(bytes);
    return (0, exports.nodeBuffer)()?.from(bytes).toString("hex") ?? hex(bytes);
}
/**
 * Calls that start together share one draw. Its rest is dropped before any of them can have a
 * response, because a pool that lasted would be shared by the clones of a snapshot.
 */
function randomId() {
    if (drawn === undefined) {
        drawn = "";
        void Promise.resolve().then(() => (drawn = undefined));
        return draw(oneId);
    }
    const digits = drawn || draw(manyIds);
    drawn = digits.slice(ID_LENGTH);
    return digits.slice(0, ID_LENGTH);
}
/** Replaces a method. V8 takes a function that is assigned where it is written for long-lived, with all that it refers to. */
function override(object, name, method) {
    object[name] = method;
}
const watchers = new WeakMap();
/**
 * Calls `aborted` when the signal ends, until the returned function is called. All calls that
 * share a signal share one listener on it, which goes with the last of them.
 */
function onAbort(signal, aborted) {
    if (!watchers.has(signal)) {
        const waiting = new Set(), listener = () => waiting.forEach((each) => each());
        watchers.set(signal, { waiting, listener });
    }
    const { waiting, listener } = watchers.get(signal);
    if (!waiting.size)
        signal.addEventListener("abort", listener);
    waiting.add(aborted);
    return () => {
        if (waiting.delete(aborted) && !waiting.size)
            signal.removeEventListener("abort", listener);
    };
}
/** Waits for some time, or until signal ends or `until` is settled. */
function sleep(ms, signal, until) {
    return new Promise((resolve) => {
        if (signal?.aborted)
            return resolve();
        const done = () => {
            clearTimeout(timer);
            unwatch?.();
            resolve();
        };
        const timer = setTimeout(done, Math.max(0, ms)), unwatch = signal && onAbort(signal, done);
        until?.then(done, done);
    });
}
// Taken now, so that a test's fake timers do not hold responses back.
const immediately = typeof setImmediate === "function" ? setImmediate : undefined;
/** Runs a function in a turn of the event loop of its own, after all promises that are ready. */
const nextTurn = (run) => (immediately ? immediately(run) : setTimeout(run));
exports.nextTurn = nextTurn;
const now = () => performance.now();
exports.now = now;
