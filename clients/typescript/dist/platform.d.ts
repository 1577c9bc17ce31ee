/**
 * Loads a module of Node. The name is hidden from bundlers, which would look for it in
 * packages.
 */
export declare const node: (name: string) => Promise<any>;
/** Returns a module of Node without waiting, if the runtime has it. */
export declare const builtinModule: (name: string) => unknown;
interface Buffers {
    byteLength(text: string): number;
    from(data: string | Uint8Array, encoding?: string): Uint8Array & {
        toString(encoding: "hex" | "base64"): string;
    };
}
/** Returns Node's class Buffer, if the runtime has it. */
export declare const nodeBuffer: () => Buffers | undefined;
export declare const inBrowser: boolean;
/** Reports whether requests may share connections and queues. In edge runtimes each has its own, which end with it. */
export declare const isServer: () => boolean;
/** Returns a variable without the white space around it, such as the line break that ends a secret. */
export declare const env: (name: string) => string | undefined;
/** Returns who claims a key, for people. */
export declare const holder: () => string | Promise<string>;
export declare function hex(bytes: ArrayBuffer | Uint8Array): string;
/** Returns undefined if the digest needs Web Crypto. */
export declare function sha256AtOnce(data: string | Uint8Array): string | undefined;
export declare function sha256(data: string | Uint8Array): Promise<string>;
export declare function hmac(secret: string, text: string): Promise<string>;
/**
 * Calls that start together share one draw. Its rest is dropped before any of them can have a
 * response, because a pool that lasted would be shared by the clones of a snapshot.
 */
export declare function randomId(): string;
/** Replaces a method. V8 takes a function that is assigned where it is written for long-lived, with all that it refers to. */
export declare function override<T, Name extends keyof T>(object: T, name: Name, method: T[Name]): void;
/**
 * Calls `aborted` when the signal ends, until the returned function is called. All calls that
 * share a signal share one listener on it, which goes with the last of them.
 */
export declare function onAbort(signal: AbortSignal, aborted: () => void): () => void;
/** Waits for some time, or until signal ends or `until` is settled. */
export declare function sleep(ms: number, signal?: AbortSignal, until?: Promise<unknown>): Promise<void>;
/** Runs a function in a turn of the event loop of its own, after all promises that are ready. */
export declare const nextTurn: (run: () => void) => unknown;
export declare const now: () => number;
/** The answer of a node, in the form that fetch returns. */
export interface Reply {
    status: number;
    headers: {
        get(name: string): string | null;
    };
    text(): Promise<string>;
}
/** Sends one HTTP request, like the global fetch. */
export type Fetch = (url: string, init: {
    method: string;
    headers: Record<string, string>;
    body?: string;
    signal: AbortSignal;
    redirect: "manual";
}) => Promise<Reply>;
export {};
