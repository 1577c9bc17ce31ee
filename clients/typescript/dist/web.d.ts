import type { Duration } from "./duration.js";
import { Client } from "./index.js";
import type { Probe } from "./types.js";
/** Which requests are guarded, and how. */
export interface Rules<R> {
    /**
     * Returns who sent a request, as a value that never changes, such as a user's number.
     * Different callers can then use the same key, and do not see each other's answers. Use
     * "none" if there is only one caller, or if all may see each other's answers.
     */
    caller: "none" | ((request: R) => string | number | null | undefined | Promise<string | number | null | undefined>);
    /** The guarded methods. Default: POST, PUT, PATCH and DELETE. */
    methods?: string[];
    /**
     * Whether a request without a key is refused. If false, it passes unguarded. Default: true.
     */
    keyRequired?: boolean;
    /** How long an answer is replayed. */
    ttl?: Duration;
    /** How long a duplicate waits for the first answer. Default: it gets 409 at once. */
    wait?: Duration;
    /**
     * Finds out what happened to a request whose handler threw an error or died, when the request
     * is repeated. It gets the key that was sent, and `caller`: as members of the record, or in
     * the URL. Its `response` is JSON, or an answer as in docs/gateways.md.
     */
    probe?: Probe;
    /** How long a key stays claimed if the program dies. Default: 40 s. */
    lease?: Duration;
    /** The largest body that is guarded. Default: 1 MiB. */
    maxBody?: number;
}
declare type Headers_ = [name: string, value: string][];
/** A request, independent of the framework. */
export interface Incoming {
    method: string;
    path: string;
    query: string;
    headers: Headers_;
    body: Uint8Array;
    /** The body as JSON, if it has already been parsed. */
    json?: unknown;
}
/** A complete answer. */
export interface Outgoing {
    status: number;
    headers: Headers_;
    body: Uint8Array;
}
/** Returns the name of a header in the form Http-Header. */
export declare const headerName: (name: string) => string;
/**
 * Returns the key of the record if the client's own key is not valid in the API, or belongs to
 * one of several callers.
 */
export declare function storedKey(sent: string, caller?: string): Promise<string>;
/** Answers each request with a key once. */
export declare class Guard<R> {
    private readonly client;
    private readonly rules;
    readonly maxBody: number;
    private readonly cluster;
    private readonly rule;
    private policy?;
    constructor(client: Client, rules: Rules<R>);
    /** Reports whether a request must go through serve. */
    guards(method: string, keyed: boolean): boolean;
    /**
     * Answers a request: with handle if it is the first, otherwise with the recorded answer. If
     * handle was called, its answer goes to the caller with the headers in `first`.
     */
    serve(request: Incoming, of: R, handle: () => Promise<Outgoing>): Promise<{
        first: Headers_;
    } | {
        answer: Outgoing;
    }>;
    /** Records the outcome that an answer stands for (docs/gateways.md has the table). */
    private settle;
    private call;
    /**
     * Makes sure that the namespace identifies callers in the same way as this guard. Otherwise a
     * repeated request could run twice.
     */
    private agree;
    private namespace;
}
/**
 * Guards a handler that gets a Request and returns a Response. Further arguments, such as the
 * context of a route, are passed on.
 */
export declare function idempotent<R extends Request, A extends unknown[]>(client: Client, rules: Rules<R>, handler: (request: R, ...more: A) => Response | Promise<Response>): (request: R, ...more: A) => Promise<Response>;
export {};
