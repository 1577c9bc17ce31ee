import { BatchMode } from "./batch.js";
import type { Message, NodeResponse } from "./protocol.js";
import { InFlightRequest } from "./transport.js";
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
export interface SharedEndpointState {
    send(message: Message, timeout: number): InFlightRequest<NodeResponse>;
    /** Until then no batch is sent. */
    batchingDisabledUntil: number;
    /** Counts the decisions that were slow and held others back, since a connection last broke. */
    slowDecisions: number;
    /** Since when responses are being handed out. Their callers are about to make their next calls. */
    deliveringSince?: number;
    /** Sets gatheringSince, until the responses that have arrived are handed out. */
    delayBatchesUntilNextTurn(): void;
}
export declare class BatchQueue {
    private readonly endpoint;
    private readonly maxConnections;
    private readonly mode;
    private readonly batchable;
    private readonly unbatched;
    private inFlight;
    private readonly batchStartTimes;
    private lastDecisionAt;
    private timer?;
    private readonly handshakes;
    constructor(endpoint: SharedEndpointState, maxConnections: number, mode?: BatchMode);
    get isIdle(): boolean;
    /** Whether one more try that is sent alone would have to wait for a response to another. */
    get isFull(): boolean;
    sendOrEnqueue(message: Try, mayBatch: boolean): Promise<NodeResponse>;
    /** Sends what may be sent now, the oldest first. */
    readonly sendDueRequests: () => void;
    private scheduleSendIn;
    private nextSendTime;
    /** Returns how many tries fit into the next batch. */
    private nextBatchSize;
    /** A try in a long queue does not count against the node while that works the queue off. */
    private timeoutAt;
    private cancelIfTimedOut;
    /** Occupies one connection until the tries are answered. */
    private sendBatchUntilDone;
    /** Sends the tries that wait for a connection to another node, as soon as connects of their own would have. */
    private failQueuedAfterConnectTimeout;
    /** Sends tries with the timeout of the most patient one. It occupies its connection until the result is settled. */
    private sendHttpRequest;
    /** Gives each try its response, and returns those that must be sent in another batch. */
    private deliverResponses;
}
