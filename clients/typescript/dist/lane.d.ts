import { BatchMode } from "./batch.js";
import type { Message, NodeResponse } from "./protocol.js";
import { InFlight } from "./transport.js";
/** One try of a call. */
export interface Try extends Message {
    /** Milliseconds that the node has to decide. They count from when the queue last moved. */
    limit: number;
    /** When the call ends, by the monotonic clock. */
    deadline: number;
    signal?: AbortSignal;
}
/** What the lanes of a node share. */
export interface Link {
    send(message: Message, timeout: number): InFlight<NodeResponse>;
    /** Until then no batch is sent. */
    aloneUntil: number;
    /** Since when responses are being handed out. Their callers are about to make their next calls. */
    gatheringSince?: number;
    /** Sets gatheringSince, until the responses that have arrived are handed out. */
    gather(): void;
}
export declare class Lane {
    private readonly link;
    private readonly connections;
    private readonly mode;
    private readonly joinable;
    private readonly single;
    private active;
    private readonly began;
    private moved;
    private timer?;
    constructor(link: Link, connections: number, mode?: BatchMode);
    get idle(): boolean;
    get full(): boolean;
    send(message: Try, join: boolean): Promise<NodeResponse>;
    /** Sends what may be sent now, the oldest first. */
    advance(): void;
    private wake;
    private heldUntil;
    private nextBatch;
    /** A try in a long queue does not count against the node while that works the queue off. */
    private endOf;
    private expire;
    /** Occupies one connection until the tries are answered. */
    private carry;
    /** Sends tries with the timeout of the most patient one. The request ends when all their callers have left. */
    private request;
    /** Gives each try its response, and returns those that must be sent in another batch. */
    private handOut;
}
