import type { Background } from "./background.js";
import { Unanswered } from "./nodes.js";
import { Retried } from "./retries.js";
/** An attempt that may hold a claim. */
export interface Unused {
    /** The body of its abandon. */
    body: Record<string, unknown>;
    tries: Unanswered;
    /** Gives the claim back in the way of clusters below feature level 6. */
    formerly(): Promise<void>;
}
/** What GiveBacks needs of a cluster. */
export interface Abandoner {
    readonly namespace: string;
    readonly background: Background;
    readonly settleTimeout: number;
    /** Returns the outcome, and the cluster's time in milliseconds. */
    abandon(body: Unused["body"], deadline: number, oneRound: boolean): Promise<{
        outcome: string;
        time: number;
    }>;
    /** Sends a reserve without a key, which every node refuses. */
    reserveNothing(attemptId: unknown, deadline: number, oneRound: boolean): Promise<unknown>;
    /** Waits for the requests that the calls have left behind. */
    idle(): Promise<void>;
}
export declare class GiveBacks implements Retried {
    private readonly cluster;
    private readonly most;
    readonly urgent = false;
    private readonly due;
    private readonly later;
    private running?;
    private resting;
    private moved;
    private oldUntil;
    constructor(cluster: Abandoner, most?: number);
    get size(): number;
    private get patience();
    add(unused: Unused): void;
    /** It must not overtake its own reserve, or the claim would stay until that one's deadline. */
    private begin;
    retry(): Promise<void>;
    /** Asks once more for each claim, for as long as the cluster decides. A silent one gets at least `lastTry` milliseconds. */
    flush(lastTry: number): Promise<void>;
    private wake;
    /** Sends those that are due, until one gets no decision. Without `deadline` each node is tried once. */
    private round;
    private sendAll;
    /** Reports whether the cluster has decided. */
    private send;
    /** Tells a proxy that lacks the route from one that has no node to send to, which may answer 404 as well. */
    private abandonThroughProxy;
    /** "No such claim" is final only once no try of the reserve can arrive any more. */
    private judge;
    private inFormerWay;
    private logDropped;
    report(): void;
    private get remedy();
}
