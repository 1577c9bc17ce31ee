/**
 * Loads a module of Node. The name is hidden from bundlers, which would look for it in
 * packages.
 */
export declare const node: (name: string) => Promise<any>;
interface Buffers {
    from(data: string | Uint8Array, encoding?: string): Uint8Array;
}
/** Returns Node's class Buffer, if the runtime has it. */
export declare const nodeBuffer: () => Buffers | undefined;
export declare const inBrowser: boolean;
export declare const env: (name: string) => string | undefined;
/** Returns who claims a key, for people. */
export declare function holder(): Promise<string>;
export declare const hex: (bytes: ArrayBuffer | Uint8Array) => string;
export declare function sha256(data: string | Uint8Array): Promise<string>;
export declare function hmac(secret: string, text: string): Promise<string>;
export declare function randomId(): Promise<string>;
/** Waits for some time, or until signal ends. */
export declare function sleep(ms: number, signal?: AbortSignal): Promise<void>;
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
/**
 * Returns a fetch for Node that uses the CA certificates and the client certificate in these
 * files. The files are read again when they change.
 */
export declare function fetchWith(caFile?: string, certificate?: string): Fetch;
export {};
