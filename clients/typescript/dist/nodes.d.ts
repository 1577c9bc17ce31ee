import { Head, NodeResponse } from "./protocol.js";
import type { Token } from "./token.js";
import { Transport } from "./transport.js";
/** A decoded 2xx answer of a node. */
export interface Answer extends Pick<NodeResponse, "status" | "text" | "sent"> {
    body: any;
    head?: Head;
}
/** What is known of the tries of one attempt's reserve that may still be applied. */
export declare class Unanswered {
    any: boolean;
    /** The latest of their deadlines, in milliseconds of the cluster's time. */
    deadline: number;
    /** One had no deadline. */
    undated: boolean;
    /** Is resolved when their requests have ended. */
    underWay?: Promise<unknown>;
    add(notAfter?: string): void;
    outlived(request: Promise<unknown>): void;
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
    /** Each node is tried only once, and no request outlives the call. */
    oneRound?: boolean;
    /** Is told of the tries that get no decision. */
    unanswered?: Unanswered;
}
export interface Settings {
    endpoints: string[];
    namespace: string;
    token?: Token;
    transport: Transport;
    /** Reports whether concurrent tries are joined. */
    batches: () => boolean;
    maxConnections: number;
    tryTimeout: number;
    discovery: boolean;
    lineage?: string;
    traceparent?: () => string | undefined;
}
/** Calls a cluster through any of its nodes. */
export declare class Nodes {
    private readonly settings;
    readonly namespace: string;
    private readonly given;
    private first;
    private readonly protocol;
    private readonly discovery;
    private readonly leader;
    private readonly connections;
    constructor(settings: Settings);
    /** Of the cluster. It rises with each restore. */
    get generation(): number;
    /**
     * Tries one node after another until one decides, and returns what accept returns for its
     * answer. Each try has the same attemptId or token, so a lost answer does no harm. Throws
     * `Refused` if nothing was done, or if that is not known (`applied`).
     */
    call<T>(request: Request, accept: (answer: Answer) => T): Promise<T>;
    /** Waits for the requests about the nodes that are under way. */
    idle(): Promise<void>;
    private tryOf;
    /** Notes a try that got no response from a node of this cluster. Throws if no endpoint is a node. */
    private noResponse;
    /** Returns the node for the next try, after a pause if the round is over, or undefined if the call ends. */
    private next;
    private connectionsTo;
    /** Keeps to a node that has decided a call, and looks for the leader if it is another. */
    private decided;
    private health;
    private ask;
}
