import { Background } from "./background.js";
import { OutcomeRetryQueue, Outcome } from "./backlog.js";
import { AbandonQueue } from "./abandonqueue.js";
import { Hold } from "./hold.js";
import { Answer, Nodes } from "./nodes.js";
import { CallSpan } from "./span.js";
import type { Attempt, Call, KeyRecord } from "./types.js";
import type { Warn } from "./warnings.js";
/** A call with what only this package sets. */
export interface ClaimRequest extends Call {
    /** Returns the request as earlier versions digested it. It is tried after a conflict. */
    formerRequest?: () => Promise<unknown>;
}
/** The right to do the work, or the record of who did, with a function that returns its response as JSON text. */
export type ClaimResult = {
    hold: Hold;
} | {
    record: KeyRecord;
    response: () => string;
};
/** Some members of a namespace as in the API. */
export interface Namespace {
    name: string;
    version: number;
    callerEpoch?: number;
    formerCallers?: string[];
    /** Absent below feature level 3. */
    callerInUse?: boolean;
    policy: {
        caller?: string;
        maxResponseBytes?: number;
        onLeaseExpiry?: string;
    };
}
/** Claims and settles keys. */
export declare class Cluster {
    readonly nodes: Nodes;
    readonly budget: number;
    readonly settleTimeout: number;
    readonly warn: Warn;
    private readonly doubtFirstSeenAt;
    private readonly requestClasses;
    readonly background: Background;
    readonly backlog: OutcomeRetryQueue;
    readonly giveBacks: AbandonQueue;
    private readonly abortableClaims;
    constructor(nodes: Nodes, budget: number, settleTimeout: number, warn: Warn, shared?: Cluster);
    /** Returns the cluster with another time limit. Both share warnings and background work. */
    within(limit: number): Cluster;
    /** Returns a Warn that names an operation, and prints each cause once for it. */
    warnAbout(operation?: string): Warn;
    /** Runs work in the background. */
    start(work: Promise<unknown>): void;
    /** Waits for the work that is still running in the background. */
    idle(): Promise<void>;
    /**
     * Returns how many milliseconds ago this was first called for the attempt. Log time cannot
     * say for how long its holder's doubt is known, because it jumps when clocks are corrected.
     * After a restore the count starts again, because the cluster may have forgotten a later
     * attempt.
     */
    doubtedFor(token: string): number;
    /** Does the work if nobody has done it, and returns the outcome. */
    once<T>(call: Call, run: (attempt: Attempt) => T | Promise<T>): Promise<T>;
    /** Like once, for work that settles its key itself. */
    withHold(call: Call, work: (hold: Hold) => Promise<unknown>): Promise<unknown>;
    private claimAndRun;
    /** Returns a Hold if the caller must do the work, otherwise the record. */
    claim(call: ClaimRequest, span?: CallSpan): Promise<ClaimResult>;
    private claimProbingIfUncertain;
    private claimWithoutProbe;
    private claimKey;
    /** Digests a request that is not plain data, and throws if the digest would omit a field. */
    private digestRequestOrRefuse;
    /** Reserves, and amends the reserve once for each refusal that another form of it can avoid. */
    private reserveAdjustingAfterRefusals;
    /** Gives the reserve the operation and digest of the record, if that is of the same call before a deploy. Reports whether it has changed. */
    private adoptFormerDigestOrOperation;
    private reserveWaitingIfInFlight;
    private retryWhileKeyInFlight;
    /** Returns the record of a key. */
    get(key: string): Promise<KeyRecord>;
    /** Returns the record of a key, and the cluster's time of the read if the response has it. */
    getWithLogTime(key: string): Promise<[record: KeyRecord, readAt: string]>;
    /** Records what happened to an uncertain attempt, and returns the record of the key. */
    resolve(body: Record<string, unknown>): Promise<KeyRecord>;
    /** Sends a call that settles a key. */
    settle(op: string, outcome: string, body: Record<string, unknown>, deadline?: number, oneRound?: boolean): Promise<Answer>;
    /** Records an outcome. If the cluster is unavailable it throws, and the backlog keeps the outcome. */
    conclude(outcome: Outcome): Promise<void>;
    /** Sends an outcome, without its response if that does not fit. */
    private sendCommitOrFail;
    private fetchRestoreGeneration;
    /** Returns the namespace, after changing its policy if one is given. */
    namespace(policy?: Namespace["policy"], version?: number): Promise<Namespace>;
    /** Abandons the claim that an attempt may hold. Its work must never begin. */
    private queueAbandonOfPossibleClaim;
    private sendAbandon;
}
