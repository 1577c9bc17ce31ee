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
    /** It must not keep the process alive, so its request ends with it. */
    background?: boolean;
    /** Is told if the try ends before its request. */
    watcher?: {
        outlived(request: Promise<unknown>): void;
    };
}
/** What the lanes of a node share. */
export interface Link {
    send(message: Message, timeout: number): InFlight<NodeResponse>;
    /** Until then no batch is sent. */
    aloneUntil: number;
    /** Counts the decisions that were slow and held others back, since a connection last broke. */
    slow: number;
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
    private readonly handshakes;
    constructor(link: Link, connections: number, mode?: BatchMode);
    get idle(): boolean;
    /** Whether one more try that is sent alone would have to wait for a response to another. */
    get full(): boolean;
    send(message: Try, join: boolean): Promise<NodeResponse>;
    /** Sends what may be sent now, the oldest first. */
    readonly advance: () => void;
    private wakeIn;
    private heldUntil;
    /** Returns how many tries fit into the next batch. */
    private fitting;
    /** A try in a long queue does not count against the node while that works the queue off. */
    private endOf;
    private expire;
    /** Occupies one connection until the tries are answered. */
    private carry;
    /** Sends the tries that wait for a connection to another node, as soon as connects of their own would have. */
    private turnAway;
    /** Sends tries with the timeout of the most patient one. It occupies its connection until the result is settled. */
    private request;
    /** Gives each try its response, and returns those that must be sent in another batch. */
    private handOut;
}
