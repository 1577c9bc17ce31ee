import type { Incoming } from "./message.js";
declare const BYTES: unique symbol, KEPT: unique symbol, PUT_BACK: unique symbol;
/** What is used of Node's Socket. */
interface NodeSocket {
    /** How many bodies are kept on it: requests can be pipelined. */
    [KEPT]?: number;
    readable?: boolean;
    readonly destroyed?: boolean;
    readonly readableEnded?: boolean;
}
/** What is used of Node's IncomingMessage. */
export interface NodeRequest {
    headers: Record<string, string | undefined>;
    body?: unknown;
    /** What an earlier guard has read. */
    [BYTES]?: Uint8Array;
    /** How many bytes a guard has read and put back. */
    [PUT_BACK]?: number;
    /** Whether a guard keeps the body. */
    [KEPT]?: boolean;
    readonly socket?: NodeSocket;
    readonly complete: boolean;
    readonly destroyed: boolean;
    readonly readableEnded: boolean;
    readonly readableDidRead: boolean;
    readonly readableFlowing: boolean | null;
    readonly readableEncoding: string | null;
    readonly readableLength: number;
    read(): Uint8Array;
    unshift(bytes: Uint8Array): void;
    push(bytes: Uint8Array | null): boolean;
    resume(): unknown;
    destroy(error?: unknown): unknown;
    listenerCount(event: string): number;
    on(event: string, listener: () => void): unknown;
    off(event: string, listener: () => void): unknown;
}
/**
 * Reports whether a body that was put back can no longer reach its parser. Those of Express 5 skip
 * it as soon as the socket has ended, which is before the request is destroyed.
 */
export declare const bodyLost: (request: NodeRequest) => boolean;
/**
 * Keeps a body that was put back readable after a hang-up, until it is read or `answer` settles.
 * Node destroys the request when its socket closes, and the parsers of Express 5 take a body for
 * parsed if the socket is not `readable`. The response still tells of the hang-up at once.
 */
export declare function keepBody(request: NodeRequest, answer: Promise<unknown>): void;
export declare function bodyOf(request: NodeRequest, limit: number): Promise<Pick<Incoming, "body" | "json">>;
/** Reports whether the stream still has the body from its first byte. */
export declare const canPeek: (request: NodeRequest) => boolean;
/** Reads the body until it is whole or over the limit, and puts it back before the stream ends. */
export declare function peekBody(request: NodeRequest, limit: number): Promise<Uint8Array>;
export {};
