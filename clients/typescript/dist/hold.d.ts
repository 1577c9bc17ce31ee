import { Failed, NotStarted, OncedError } from "./errors.js";
import { Answer, Nodes } from "./nodes.js";
import type { Attempt, Call, KeyRecord } from "./types.js";
/** Claims and settles keys. */
export declare class Cluster {
    readonly nodes: Nodes;
    readonly budget: number;
    readonly settleTimeout: number;
    private readonly background;
    private readonly doubts;
    constructor(nodes: Nodes, budget: number, settleTimeout: number);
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
    /** Returns a Hold if the caller must do the work, otherwise the recorded value. */
    claim(call: Call): Promise<{
        hold: Hold;
    } | {
        value: any;
    }>;
    private claimOnce;
    private reserve;
    /** Returns the record of a key. */
    get(key: string): Promise<KeyRecord>;
    /** Records what happened to an uncertain attempt, and returns the record of the key. */
    resolve(body: Record<string, unknown>): Promise<KeyRecord>;
    /** Sends a call that settles a key. */
    settle(op: string, outcome: string, body: Record<string, any>, deadline?: number): Promise<Answer>;
    /**
     * Records an outcome, without its response if that does not fit. Returns the response as
     * everybody else will get it.
     */
    conclude(op: string, outcome: string, body: Record<string, any>, response: unknown): Promise<any>;
    /**
     * Releases a claim that may have been granted although its answer was lost. Otherwise the key
     * would become uncertain, and a person would have to find out that nothing happened.
     */
    private giveBack;
}
/** A claimed key. It renews the lease until the outcome is known. */
export declare class Hold {
    private readonly cluster;
    private readonly call;
    readonly attempt: Attempt;
    private readonly lost;
    private readonly ended;
    private length;
    private sent;
    constructor(cluster: Cluster, granted: Answer, call?: Pick<Call, "lease" | "signal">);
    private body;
    /** Makes sure that the work starts in the first 80 % of the lease. */
    begin(): Promise<void>;
    private extend;
    /** Extends the lease after a third of it, and retries if necessary. */
    private renew;
    /** Runs the guarded code, and records its outcome. */
    work<T>(run: (attempt: Attempt) => T | Promise<T>): Promise<T>;
    /** Records the outcome that the error stands for, and returns the error to throw. */
    failWith(error: unknown): Promise<OncedError>;
    /**
     * Records that the work was successful, and returns the value as everybody else will get it.
     */
    commit(value: unknown): Promise<any>;
    fail(error: Failed): Promise<OncedError>;
    release(error: NotStarted): Promise<OncedError>;
    /**
     * Tells the cluster that the work has stopped and its outcome is not known. After a second
     * this continues in the background.
     */
    private doubt;
    private outcome;
    private unrecorded;
    private told;
}
