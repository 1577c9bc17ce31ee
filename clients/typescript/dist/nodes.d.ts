import { Fetch } from "./platform.js";
/** A decoded 2xx answer of a node. */
export interface Answer {
    status: number;
    body: any;
    /** The body before it was parsed. */
    text: string;
    /** When the call was sent, by the monotonic clock: a lease counts from here. */
    sent: number;
}
/** The answer did not come from a node. */
export declare class Unreadable extends Error {
}
/** A call, as it is sent in every try. */
export interface Request {
    op: string;
    body?: Record<string, unknown>;
    method?: string;
    version?: number;
    /**
     * When the call must be decided, and until when it may wait at a node for another attempt.
     */
    deadline: number;
    waitUntil?: number;
    /** Aborts the call. */
    signal?: AbortSignal;
}
/** Parses a list of endpoints in the format of ONCED_ENDPOINTS. */
export declare const nodesOf: (text: string) => string[];
/** Returns the endpoints in a URL, in a text that may have several with commas, or in a list of such. */
export declare function endpointsOf(given: unknown): string[];
/**
 * Returns the endpoint of a node that another node has listed. Returns undefined if this client
 * cannot use the address, or must not trust it: another scheme could send the token over an
 * unencrypted connection.
 */
export declare function neighbour(node: string, address?: string): string | undefined;
/** Calls a cluster through any of its nodes. */
export declare class Nodes {
    readonly namespace: string;
    private readonly token;
    private readonly fetch;
    private readonly tryTimeout;
    private readonly traceparent?;
    private readonly given;
    private endpoints;
    private first;
    private readonly leader;
    private follows;
    private learnAt;
    private learnPause;
    private membersTag?;
    /** The current request for the members, if there is one. */
    learning?: Promise<void>;
    private time?;
    generation: number;
    constructor(endpoints: string[], namespace: string, token: (anew: boolean) => Promise<string | undefined>, secret: boolean, fetch: Fetch, tryTimeout: number, discovery?: boolean, traceparent?: (() => string | undefined) | undefined);
    /**
     * Tries one node after another until one decides, and returns what accept returns for its
     * answer. Each try has the same attemptId or token, so a lost answer does no harm. Throws
     * `Refused` if nothing was done, or if that is not known (`applied`).
     */
    call<T>(request: Request, accept: (answer: Answer) => T): Promise<T>;
    /** Waits for the requests about the nodes that are under way. */
    idle(): Promise<void>;
    /** Keeps to a node that has decided a call, and looks for the leader if it is another. */
    private decided;
    private health;
    /** Asks a node that has just answered for the other nodes. */
    private learn;
    private send;
    /** Refuses the answer of a node that was left behind when its cluster was restored. */
    private hear;
}
