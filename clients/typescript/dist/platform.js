// Functions that differ between runtimes, or are missing in some.
/**
 * Loads a module of Node. The name is hidden from bundlers, which would look for it in
 * packages.
 */
export const node = async (name) => (typeof process !== "undefined" && process.getBuiltinModule?.(name)) || import(/* @vite-ignore */ /* webpackIgnore: true */ `node:${name}`);
/** Returns a module of Node without waiting, if the runtime has it. */
export const builtinModule = (name) => (typeof process === "undefined" ? undefined : process.getBuiltinModule?.(name));
/** Returns Node's class Buffer, if the runtime has it. */
export const nodeBuffer = () => globalThis.Buffer;
export const inBrowser = "document" in globalThis || "importScripts" in globalThis;
/** Reports whether requests may share connections and queues. In edge runtimes each has its own, which end with it. */
export const isServer = () => typeof process !== "undefined" && Boolean(process.pid) && !("EdgeRuntime" in globalThis) && globalThis.navigator?.userAgent !== "Cloudflare-Workers";
/** Returns a variable without the white space around it, such as the line break that ends a secret. */
export const env = (name) => (typeof process === "undefined" ? undefined : process.env?.[name]?.trim() || undefined);
let ownName;
/** Returns who claims a key, for people. */
export const holder = () => ownName ?? findHolder().then((name) => (ownName = name));
async function findHolder() {
    if (typeof process === "undefined" || !process.pid) {
        return "a program in JavaScript";
    }
    const host = await node("os").then((os) => os.hostname(), () => "unknown-host");
    return `${host} pid ${process.pid} ${(process.argv?.[1] ?? "node").split(/[\\/]/).pop()}`.replace(/[^ -~]/g, " ").slice(0, 200).trim();
}
const HEX = Array.from({ length: 256 }, (_, b) => b.toString(16).padStart(2, "0"));
export function hex(bytes) {
    let text = "";
    for (const b of bytes instanceof Uint8Array ? bytes : new Uint8Array(bytes))
        text += HEX[b];
    return text;
}
let hashes;
/** Web Crypto hands each digest to another thread, which costs more than a small one itself. */
const nativeHashes = () => (hashes ??= (typeof process !== "undefined" && Boolean(process.pid) && process.getBuiltinModule?.("crypto")) || false);
/** Returns undefined if the digest needs Web Crypto. */
export function sha256AtOnce(data) {
    const native = data.length <= 1 << 16 && nativeHashes();
    return native ? native.hash?.("sha256", data) ?? native.createHash("sha256").update(data).digest("hex") : undefined;
}
export async function sha256(data) {
    const known = sha256AtOnce(data);
    if (known)
        return known;
    const bytes = typeof data === "string" ? new TextEncoder().encode(data) : data;
    return hex(await crypto.subtle.digest("SHA-256", bytes));
}
export async function hmac(secret, text) {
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
    return nodeBuffer()?.from(bytes).toString("hex") ?? hex(bytes);
}
/**
 * Calls that start together share one draw. Its rest is dropped before any of them can have a
 * response, because a pool that lasted would be shared by the clones of a snapshot.
 */
export function randomId() {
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
export function override(object, name, method) {
    object[name] = method;
}
const watchers = new WeakMap();
/**
 * Calls `aborted` when the signal ends, until the returned function is called. All calls that
 * share a signal share one listener on it, which goes with the last of them.
 */
export function onAbort(signal, aborted) {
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
export function sleep(ms, signal, until) {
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
export const nextTurn = (run) => (immediately ? immediately(run) : setTimeout(run));
export const now = () => performance.now();
