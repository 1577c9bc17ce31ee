// Functions that differ between runtimes, or are missing in some.

import { concat } from "./bytes.js";

declare const process: { env: Record<string, string | undefined>; pid: number; argv: string[]; getBuiltinModule?(name: string): unknown } | undefined;

/**
 * Loads a module of Node. The name is hidden from bundlers, which would look for it in
 * packages.
 */
export const node = async (name: string): Promise<any> =>
  (typeof process !== "undefined" && process.getBuiltinModule?.(name)) || import(/* @vite-ignore */ /* webpackIgnore: true */ `node:${name}`);

interface Buffers {
  from(data: string | Uint8Array, encoding?: string): Uint8Array;
}

/** Returns Node's class Buffer, if the runtime has it. */
export const nodeBuffer = (): Buffers | undefined => (globalThis as { Buffer?: Buffers }).Buffer;

export const inBrowser = "document" in globalThis || "importScripts" in globalThis;

export const env = (name: string): string | undefined => (typeof process === "undefined" ? undefined : process.env?.[name] || undefined);

/** Returns who claims a key, for people. */
export async function holder(): Promise<string> {
  if (typeof process === "undefined" || !process.pid) {
    return "a program in JavaScript";
  }
  const host = await node("os").then((os) => os.hostname(), () => "unknown-host");
  return `${host} pid ${process.pid} ${(process.argv?.[1] ?? "node").split(/[\\/]/).pop()}`.replace(/[^ -~]/g, " ").slice(0, 200).trim();
}

// Node 18 has no global crypto.
const webcrypto = async (): Promise<Crypto> => globalThis.crypto ?? (await node("crypto")).webcrypto;

export const hex = (bytes: ArrayBuffer | Uint8Array): string =>
  Array.from(new Uint8Array(bytes), (b) => b.toString(16).padStart(2, "0")).join("");

interface Hashes {
  createHash(name: string): { update(data: string | Uint8Array): { digest(encoding: "hex"): string } };
}

export async function sha256(data: string | Uint8Array): Promise<string> {
  // Web Crypto hands each digest to another thread, which costs more than a small one itself.
  const native = data.length <= 1 << 16 && typeof process !== "undefined" && process.pid && (process.getBuiltinModule?.("crypto") as Hashes | undefined);
  if (native) return native.createHash("sha256").update(data).digest("hex");
  const bytes = typeof data === "string" ? new TextEncoder().encode(data) : data;
  return hex(await (await webcrypto()).subtle.digest("SHA-256", bytes as BufferSource));
}

export async function hmac(secret: string, text: string): Promise<string> {
  const { subtle } = await webcrypto();
  const encoder = new TextEncoder();
  const key = await subtle.importKey("raw", encoder.encode(secret), { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  return hex(await subtle.sign("HMAC", key, encoder.encode(text)));
}

export async function randomId(): Promise<string> {
  return hex((await webcrypto()).getRandomValues(new Uint8Array(16)));
}

/** Waits for some time, or until signal ends. */
export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const done = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", done);
      resolve();
    };
    const timer = setTimeout(done, Math.max(0, ms));
    signal?.addEventListener("abort", done);
  });
}

export const now = (): number => performance.now();

/** The answer of a node, in the form that fetch returns. */
export interface Reply {
  status: number;
  headers: { get(name: string): string | null };
  text(): Promise<string>;
}

/** Sends one HTTP request, like the global fetch. */
export type Fetch = (url: string, init: { method: string; headers: Record<string, string>; body?: string; signal: AbortSignal; redirect: "manual" }) => Promise<Reply>;

/**
 * Returns a fetch for Node that uses the CA certificates and the client certificate in these
 * files. The files are read again when they change.
 */
export function fetchWith(caFile?: string, certificate?: string): Fetch {
  let made: { stamp: string; agent: unknown } | undefined;
  let checking: Promise<unknown> | undefined; // shared, or calls that start together would each get a pool of their own
  async function agent(): Promise<unknown> {
    const fs = await node("fs/promises");
    const files = [caFile, certificate].filter((name): name is string => Boolean(name));
    const stamp = (await Promise.all(files.map((name) => fs.stat(name)))).map((s) => s.mtimeMs).join();
    if (made?.stamp !== stamp) {
      const cert = certificate && (await fs.readFile(certificate));
      const key = certificate && (await fs.readFile(certificate.replace(/\.[^./\\]*$/, ".key")).catch(() => cert));
      const ca = caFile && (await fs.readFile(caFile));
      const { Agent } = await node("https"), { createSecureContext } = await node("tls");
      made = { stamp, agent: new Agent({ keepAlive: true, secureContext: createSecureContext({ ca: ca || undefined, cert, key }) }) };
    }
    return made.agent;
  }
  return async (url, init) => {
    if (!url.startsWith("https:")) return fetch(url, init);
    checking ??= agent().finally(() => (checking = undefined));
    const options = { method: init.method, headers: init.headers, signal: init.signal, agent: await checking }, { request } = await node("https");
    init.signal.throwIfAborted(); // Node would still connect
    return new Promise((resolve, reject) => {
      const sent = request(url, options, (answer: any) => {
        const parts: Uint8Array[] = [];
        answer.on("data", (part: Uint8Array) => parts.push(part));
        answer.on("error", reject);
        answer.on("end", () => resolve({
          status: answer.statusCode,
          headers: { get: (name) => answer.headers[name.toLowerCase()] ?? null },
          text: async () => new TextDecoder().decode(concat(parts)),
        }));
      });
      sent.on("error", reject);
      sent.end(init.body);
    });
  };
}
