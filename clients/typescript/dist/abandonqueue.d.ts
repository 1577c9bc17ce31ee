import type { Background } from "./background.js";
import { Unanswered } from "./nodes.js";
import { RetryQueue } from "./retries.js";
/** An attempt that may hold a claim. */
export interface UnusedClaim {
    /** The body of its abandon. */
    body: Record<string, unknown>;
    tries: Unanswered;
}
/** What an AbandonQueue needs of a cluster. */
export interface AbandonSender {
    readonly namespace: string;
    readonly background: Background;
    readonly settleTimeout: number;
    /** Returns the outcome, and the cluster's time in milliseconds. */
    abandon(body: UnusedClaim["body"], deadline: number, oneRound: boolean): Promise<{
        outcome: string;
        time: number;
    }>;
    /** Waits for the requests that the calls have left behind. */
    idle(): Promise<void>;
}
export declare class AbandonQueue implements RetryQueue {
    private readonly cluster;
    private readonly maxClaims;
    readonly urgent = false;
    private readonly due;
    private readonly scheduled;
    private currentRound?;
    private awaitsNextRound;
    private lastProgressAt;
    constructor(cluster: AbandonSender, maxClaims?: number);
    get size(): number;
    private get requestTimeout();
    add(claim: UnusedClaim): void;
    /** An abandon must not overtake its reserve, or the claim would stay until the reserve's deadline. */
    private abandonAfterReserveEnds;
    retry(): Promise<void>;
    /** Asks once more for each claim, for as long as the cluster decides. A silent one gets at least `lastTry` milliseconds. */
    flush(lastTry: number): Promise<void>;
    private markScheduledClaimsDue;
    /** Sends the abandons that are due, until one gets no decision. Without `deadline` each node is tried once. */
    private startOrAwaitAbandonRound;
    private abandonDueClaims;
    /** Reports whether the cluster has decided. */
    private tryAbandon;
    /** "No such claim" is final only once no try of the reserve can arrive any more. */
    private scheduleRecheckIfUnclaimed;
    private logDroppedClaim;
    report(): void;
    private get manualResolveHint();
}
