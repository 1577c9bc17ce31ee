// Functions that differ between runtimes, or are missing in some.

declare const process: { env: Record<string, string | undefined>; pid: number; argv: string[]; getBuiltinModule?(name: string): unknown } | undefined;
declare const setImmediate: ((run: () => void) => unknown) | undefined;

/**
 * Loads a module of Node. The name is hidden from bundlers, which would look for it in
 * packages.
 */
export const node = async (name: string): Promise<any> =>
  (typeof process !== "undefined" && process.getBuiltinModule?.(name)) || import(/* @vite-ignore */ /* webpackIgnore: true */ `node:${name}`);

/** Returns a module of Node without waiting, if the runtime has it. */
export const builtinModule = (name: string): unknown => (typeof process === "undefined" ? undefined : process.getBuiltinModule?.(name));

interface Buffers {
  byteLength(text: string): number;
  from(data: string | Uint8Array, encoding?: string): Uint8Array & { toString(encoding: "hex" | "base64"): string };
}

/** Returns Node's class Buffer, if the runtime has it. */
export const nodeBuffer = (): Buffers | undefined => (globalThis as { Buffer?: Buffers }).Buffer;

export const inBrowser = "document" in globalThis || "importScripts" in globalThis;

/** Reports whether requests may share connections and queues. In edge runtimes each has its own, which end with it. */
export const isServer = (): boolean =>
  typeof process !== "undefined" && Boolean(process.pid) && !("EdgeRuntime" in globalThis) && globalThis.navigator?.userAgent !== "Cloudflare-Workers";

/** Returns a variable without the white space around it, such as the line break that ends a secret. */
export const env = (name: string): string | undefined => (typeof process === "undefined" ? undefined : process.env?.[name]?.trim() || undefined);

let ownName: string | undefined;

/** Returns who claims a key, for people. */
export const holder = (): string | Promise<string> => ownName ?? findHolder().then((name) => (ownName = name));

async function findHolder(): Promise<string> {
  if (typeof process === "undefined" || !process.pid) {
    return "a program in JavaScript";
  }
  const host = await node("os").then((os) => os.hostname(), () => "unknown-host");
  return `${host} pid ${process.pid} ${(process.argv?.[1] ?? "node").split(/[\\/]/).pop()}`.replace(/[^ -~]/g, " ").slice(0, 200).trim();
}

const HEX = Array.from({ length: 256 }, (_, b) => b.toString(16).padStart(2, "0"));

export function hex(bytes: ArrayBuffer | Uint8Array): string {
  let text = "";
  for (const b of bytes instanceof Uint8Array ? bytes : new Uint8Array(bytes)) text += HEX[b];
  return text;
}

interface Hash {
  update(data: string | Uint8Array): { digest(encoding: "hex"): string };
}

interface Hashes {
  createHash(name: string): Hash;
  createHmac(name: string, secret: string): Hash;
  hash?(name: string, data: string | Uint8Array): string;
}

let hashes: Hashes | false | undefined;

/** Web Crypto hands each digest to another thread, which costs more than a small one itself. */
const nativeHashes = (): Hashes | false => (hashes ??= (typeof process !== "undefined" && Boolean(process.pid) && (process.getBuiltinModule?.("crypto") as Hashes)) || false);

/** Returns undefined if the digest needs Web Crypto. */
export function sha256AtOnce(data: string | Uint8Array): string | undefined {
  const native = data.length <= 1 << 16 && nativeHashes();
  return native ? native.hash?.("sha256", data) ?? native.createHash("sha256").update(data).digest("hex") : undefined;
}

export async function sha256(data: string | Uint8Array): Promise<string> {
  const known = sha256AtOnce(data);
  if (known) return known;
  const bytes = typeof data === "string" ? new TextEncoder().encode(data) : data;
  return hex(await crypto.subtle.digest("SHA-256", bytes as BufferSource));
}

export async function hmac(secret: string, text: string): Promise<string> {
  const native = nativeHashes();
  if (native) return native.createHmac("sha256", secret).update(text).digest("hex");
  const { subtle } = crypto;
  const encoder = new TextEncoder();
  const key = await subtle.importKey("raw", encoder.encode(secret), { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  return hex(await subtle.sign("HMAC", key, encoder.encode(text)));
}

const ID_LENGTH = 32;
const oneId = new Uint8Array(ID_LENGTH / 2), manyIds = new Uint8Array(16 * oneId.length);
let drawn: string | undefined; // digits that no id has used yet

function draw(bytes: Uint8Array<ArrayBuffer>): string {
  crypto.getRandomValues(bytes);
  return nodeBuffer()?.from(bytes).toString("hex") ?? hex(bytes);
}

/**
 * Calls that start together share one draw. Its rest is dropped before any of them can have a
 * response, because a pool that lasted would be shared by the clones of a snapshot.
 */
export function randomId(): string {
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
export function override<T, Name extends keyof T>(object: T, name: Name, method: T[Name]): void {
  object[name] = method;
}

const watchers = new WeakMap<AbortSignal, { waiting: Set<() => void>; listener: () => void }>();

/**
 * Calls `aborted` when the signal ends, until the returned function is called. All calls that
 * share a signal share one listener on it, which goes with the last of them.
 */
export function onAbort(signal: AbortSignal, aborted: () => void): () => void {
  if (!watchers.has(signal)) {
    const waiting = new Set<() => void>(), listener = (): void => waiting.forEach((each) => each());
    watchers.set(signal, { waiting, listener });
  }
  const { waiting, listener } = watchers.get(signal)!;
  if (!waiting.size) signal.addEventListener("abort", listener);
  waiting.add(aborted);
  return () => {
    if (waiting.delete(aborted) && !waiting.size) signal.removeEventListener("abort", listener);
  };
}

/** Waits for some time, or until signal ends or `until` is settled. */
export function sleep(ms: number, signal?: AbortSignal, until?: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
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
export const nextTurn = (run: () => void): unknown => (immediately ? immediately(run) : setTimeout(run));

export const now = (): number => performance.now();

/** The answer of a node, in the form that fetch returns. */
export interface Reply {
  status: number;
  headers: { get(name: string): string | null };
  text(): Promise<string>;
}

/** Sends one HTTP request, like the global fetch. */
export type Fetch = (url: string, init: { method: string; headers: Record<string, string>; body?: string; signal: AbortSignal; redirect: "manual" }) => Promise<Reply>;
