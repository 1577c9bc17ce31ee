"use strict";
// Functions that differ between runtimes, or are missing in some.
Object.defineProperty(exports, "__esModule", { value: true });
exports.now = exports.hex = exports.env = exports.inBrowser = exports.nodeBuffer = exports.node = void 0;
exports.holder = holder;
exports.sha256 = sha256;
exports.hmac = hmac;
exports.randomId = randomId;
exports.sleep = sleep;
exports.fetchWith = fetchWith;
const bytes_js_1 = require("./bytes.js");
/**
 * Loads a module of Node. The name is hidden from bundlers, which would look for it in
 * packages.
 */
const node = async (name) => (typeof process !== "undefined" && process.getBuiltinModule?.(name)) || Promise.resolve(`${`node:${name}`}`).then(s => require(s));
exports.node = node;
/** Returns Node's class Buffer, if the runtime has it. */
const nodeBuffer = () => globalThis.Buffer;
exports.nodeBuffer = nodeBuffer;
exports.inBrowser = "document" in globalThis || "importScripts" in globalThis;
const env = (name) => (typeof process === "undefined" ? undefined : process.env?.[name] || undefined);
exports.env = env;
/** Returns who claims a key, for people. */
async function holder() {
    if (typeof process === "undefined" || !process.pid) {
        return "a program in JavaScript";
    }
    const host = await (0, exports.node)("os").then((os) => os.hostname(), () => "unknown-host");
    return `${host} pid ${process.pid} ${(process.argv?.[1] ?? "node").split(/[\\/]/).pop()}`.replace(/[^ -~]/g, " ").slice(0, 200).trim();
}
// Node 18 has no global crypto.
const webcrypto = async () => globalThis.crypto ?? (await (0, exports.node)("crypto")).webcrypto;
const hex = (bytes) => Array.from(new Uint8Array(bytes), (b) => b.toString(16).padStart(2, "0")).join("");
exports.hex = hex;
async function sha256(data) {
    // Web Crypto hands each digest to another thread, which costs more than a small one itself.
    const native = data.length <= 1 << 16 && typeof process !== "undefined" && process.pid && process.getBuiltinModule?.("crypto");
    if (native)
        return native.createHash("sha256").update(data).digest("hex");
    const bytes = typeof data === "string" ? new TextEncoder().encode(data) : data;
    return (0, exports.hex)(await (await webcrypto()).subtle.digest("SHA-256", bytes));
}
async function hmac(secret, text) {
    const { subtle } = await webcrypto();
    const encoder = new TextEncoder();
    const key = await subtle.importKey("raw", encoder.encode(secret), { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
    return (0, exports.hex)(await subtle.sign("HMAC", key, encoder.encode(text)));
}
async function randomId() {
    return (0, exports.hex)((await webcrypto()).getRandomValues(new Uint8Array(16)));
}
/** Waits for some time, or until signal ends. */
function sleep(ms, signal) {
    return new Promise((resolve) => {
        if (signal?.aborted)
            return resolve();
        const done = () => {
            clearTimeout(timer);
            signal?.removeEventListener("abort", done);
            resolve();
        };
        const timer = setTimeout(done, Math.max(0, ms));
        signal?.addEventListener("abort", done);
    });
}
const now = () => performance.now();
exports.now = now;
/**
 * Returns a fetch for Node that uses the CA certificates and the client certificate in these
 * files. The files are read again when they change.
 */
function fetchWith(caFile, certificate) {
    let made;
    let checking; // shared, or calls that start together would each get a pool of their own
    async function agent() {
        const fs = await (0, exports.node)("fs/promises");
        const files = [caFile, certificate].filter((name) => Boolean(name));
        const stamp = (await Promise.all(files.map((name) => fs.stat(name)))).map((s) => s.mtimeMs).join();
        if (made?.stamp !== stamp) {
            const cert = certificate && (await fs.readFile(certificate));
            const key = certificate && (await fs.readFile(certificate.replace(/\.[^./\\]*$/, ".key")).catch(() => cert));
            const ca = caFile && (await fs.readFile(caFile));
            const { Agent } = await (0, exports.node)("https"), { createSecureContext } = await (0, exports.node)("tls");
            made = { stamp, agent: new Agent({ keepAlive: true, secureContext: createSecureContext({ ca: ca || undefined, cert, key }) }) };
        }
        return made.agent;
    }
    return async (url, init) => {
        if (!url.startsWith("https:"))
            return fetch(url, init);
        checking ??= agent().finally(() => (checking = undefined));
        const options = { method: init.method, headers: init.headers, signal: init.signal, agent: await checking }, { request } = await (0, exports.node)("https");
        init.signal.throwIfAborted(); // Node would still connect
        return new Promise((resolve, reject) => {
            const sent = request(url, options, (answer) => {
                const parts = [];
                answer.on("data", (part) => parts.push(part));
                answer.on("error", reject);
                answer.on("end", () => resolve({
                    status: answer.statusCode,
                    headers: { get: (name) => answer.headers[name.toLowerCase()] ?? null },
                    text: async () => new TextDecoder().decode((0, bytes_js_1.concat)(parts)),
                }));
            });
            sent.on("error", reject);
            sent.end(init.body);
        });
    };
}
