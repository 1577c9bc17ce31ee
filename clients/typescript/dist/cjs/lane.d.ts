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
    /** Is notified if the try ends before its request. */
    watcher?: {
        outlived(request: Promise<unknown>): void;
    };
}
/** What the batch queues of a node share. */
export interface SharedEndpointState {
    send(message: Message, timeout: number): InFlightRequest<NodeResponse>;
    /** Until then no batch is sent. */
    batchingDisabledUntil: number;
    /** Counts the decisions that were slow and held others back, since a connection last broke. */
    slowDecisions: number;
    /** Since when responses are being delivered. Their callers are about to make their next calls. */
    deliveringSince?: number;
    /** Sets deliveringSince until the responses that have arrived are delivered. */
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
    get hasNoRequestInFlight(): boolean;
    /** Whether one more try that is sent alone would have to wait for a response to another. */
    get isAtConnectionLimit(): boolean;
    sendOrEnqueue(message: Try, mayBatch: boolean): Promise<NodeResponse>;
    /** Sends what may be sent now, the oldest first. */
    readonly sendDueRequests: () => void;
    private scheduleSendIn;
    private nextSendTime;
    /** Returns how many tries fit into the next batch. */
    private nextBatchSize;
    /** The timeout of a queued try restarts, within its deadline, whenever the node decides a request. */
    private timeoutAt;
    private cancelIfTimedOut;
    /** Occupies one connection until the tries are answered. */
    private sendBatchAndResendDeferred;
    /** Fails the queued tries whose own connect would have timed out too, so that they go to another node. */
    private failQueuedAfterConnectTimeout;
    /** Sends tries with the longest of their timeouts. The request occupies its connection until the result is settled. */
    private sendHttpRequest;
    /** Gives each try its response, and returns those that must be sent in another batch. */
    private deliverResponses;
}
