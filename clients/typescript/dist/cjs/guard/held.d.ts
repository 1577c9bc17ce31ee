import { Fields, Outgoing } from "./message.js";
type Method = (...args: unknown[]) => unknown;
declare const HELD: unique symbol;
declare const HEADER_SETTERS: readonly ["setHeader", "appendHeader", "removeHeader"];
/** What is used of Node's ServerResponse. */
export interface NodeResponse extends Record<"write" | "end" | "writeHead" | "flushHeaders" | "addTrailers" | (typeof HEADER_SETTERS)[number], Method> {
    /** The innermost guard that holds it. */
    [HELD]?: Held;
    statusCode: number;
    statusMessage: string;
    readonly useChunkedEncodingByDefault?: boolean;
    /** The lines that addTrailers has made. */
    readonly _trailer?: string;
    readonly destroyed: boolean;
    readonly headersSent?: boolean;
    readonly socket: {
        destroy: Method;
    } | null;
    getHeaders(): Record<string, unknown>;
    once(event: string, listener: () => void): unknown;
    destroy(): unknown;
}
export declare function fieldsOf(response: NodeResponse): Fields;
export declare function setFields(response: NodeResponse, fields: Fields): void;
/**
 * Holds a response back until it is recorded. To the framework it looks as if it were being sent,
 * and once it is complete nothing changes it.
 */
export declare class Held {
    private readonly response;
    /** The complete response. */
    readonly answer: Promise<Outgoing>;
    private resolve;
    private reject;
    private head?;
    private readonly chunks;
    private size;
    private body?;
    private decompressed;
    private ended;
    private released;
    private readonly originalWrite;
    private readonly originalEnd;
    private readonly restoreSteps;
    private afterRelease?;
    constructor(response: NodeResponse);
    private static headersSent;
    private static writableEnded;
    get begun(): boolean;
    /** Says that the response will not be completed. This does nothing if it is. */
    fail(error: unknown): void;
    /** Sends the complete response, with more headers. */
    release(more: Fields): void;
    /** Closes the connection, so that the caller notices that the response is incomplete. */
    abort(): void;
    private removeResponseOverrides;
    /** Replaces a method until the release. It is not put back, because inner middleware may have wrapped it. */
    private overrideResponseMethod;
    private overrideResponseGetter;
    private bufferStatusAndHeaders;
    private bufferChunk;
    private completeBufferedResponse;
    /** After an error, Express closes the connection of a response that looks sent. That must wait until it is. */
    private deferSocketDestroy;
}
export {};
