import { Link, Try } from "./lane.js";
import type { NodeResponse } from "./protocol.js";
export declare class Connections implements Link {
    readonly send: Link["send"];
    private readonly batches;
    aloneUntil: number;
    slow: number;
    gatheringSince?: number;
    private gatherings;
    private readonly lanes;
    constructor(send: Link["send"], most: number, batches: () => boolean);
    exchange(message: Try): Promise<NodeResponse>;
    /**
     * A reserve that waits at the node occupies a connection. Under load it is first sent without
     * waiting, since most are no duplicates. If no connection is free, its caller polls.
     */
    private wait;
    gather(): void;
}
