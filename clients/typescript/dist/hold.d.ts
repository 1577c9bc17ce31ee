import type { Background } from "./background.js";
import { Outcome } from "./backlog.js";
import { Failed, NotStarted, OncedError } from "./errors.js";
import type { Answer } from "./nodes.js";
import { Result } from "./result.js";
import type { Attempt, Call, KeyRecord } from "./types.js";
import { Warn } from "./warnings.js";
/** What a Hold needs of a cluster. */
export interface Keeper {
    readonly budget: number;
    readonly nodes: {
        readonly generation: number;
    };
    readonly background: Background;
    warnAbout(operation?: string): Warn;
    settle(op: string, outcome: string, body: Record<string, unknown>, deadline?: number): Promise<Answer>;
    conclude(outcome: Outcome): Promise<void>;
}
export declare function warnRedacted(record: Partial<KeyRecord>, warn: Warn): void;
/** Returns the value of a settled record, or throws its failure. */
export declare function replay(record: Partial<KeyRecord>, warn: Warn): unknown;
/** A claimed key. It renews the lease until the outcome is known. */
export declare class Hold {
    private readonly cluster;
    private readonly granted;
    private readonly call;
    /** All attempts share it. An accessor of their own would keep each response alive until V8's next full collection. */
    private static readonly signal;
    readonly attempt: Attempt;
    readonly warn: Warn;
    private lost?;
    private replaced?;
    private unwatch?;
    private renewal?;
    /** The work has ended. */
    ended: boolean;
    /** For its doubt: the request may have come from anybody. */
    unbindsIfNotApplied: boolean;
    private generation;
    private length;
    private sent;
    private renewUntil;
    constructor(cluster: Keeper, granted: Answer, call?: Pick<Call, "lease" | "signal" | "operation">);
    private controller;
    /** Says that the work has ended. */
    private end;
    private stopRenewing;
    /** Returns a Hold that settles the same attempt with the time limits of another cluster. */
    through(cluster: Keeper): Hold;
    /** Stops renewing after one more lease. An outcome can still be recorded later. */
    abandon(): void;
    private body;
    /** Starts renewing if the work may start now, and reports whether it may. */
    beginAtOnce(): boolean;
    /** Makes sure that the work starts in the first 80 % of the lease. Otherwise it releases the key, or calls `giveBack` if it cannot for now. */
    begin(giveBack?: () => void): Promise<void>;
    private extend;
    private renewAt;
    /**
     * Extends the lease, and retries until it ends. A renewal after that, as in a process that was
     * paused, gets one real try: the cluster grants it unless the key has gone to somebody else.
     */
    private renew;
    private lose;
    /** Runs the guarded code, and records its outcome. */
    work<T>(run: (attempt: Attempt) => T | Promise<T>): Promise<T>;
    /** Records the outcome that the error stands for, and returns the error to throw. */
    failWith(error: unknown): Promise<OncedError>;
    /** Records that the work was successful, and returns the value for the first caller. */
    commit(value: unknown): Promise<any>;
    /** Commits a result that is prepared already. */
    record({ json, first }: Result, value?: unknown): Promise<unknown>;
    fail(error: Failed, prepared?: Pick<Result, "json">): Promise<OncedError>;
    private conclude;
    release(error: NotStarted): Promise<OncedError>;
    /** Whether the refusal of a release means that a redrive may have run. */
    private takenOver;
    /**
     * Tells the cluster that the work has stopped and its outcome is not known. After a second
     * this continues in the background.
     */
    private doubt;
    private outcome;
    private unrecorded;
    private told;
}
