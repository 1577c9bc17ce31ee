import { SharedEndpointState, Try } from "./lane.js";
import type { NodeResponse } from "./protocol.js";
export declare class Connections implements SharedEndpointState {
    readonly send: SharedEndpointState["send"];
    private readonly isBatchingEnabled;
    batchingDisabledUntil: number;
    slowDecisions: number;
    deliveringSince?: number;
    private pendingDeliveries;
    private readonly queues;
    constructor(send: SharedEndpointState["send"], maxConnections: number, isBatchingEnabled: () => boolean);
    exchange(message: Try): Promise<NodeResponse>;
    /**
     * A reserve that waits at the node occupies a connection. Under load it is first sent without
     * waiting, since most are no duplicates. If no connection is free, its caller polls.
     */
    private sendLongPollReserve;
    delayBatchesUntilNextTurn(): void;
}
