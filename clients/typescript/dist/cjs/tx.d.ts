import { Hold } from "./hold.js";
import type { Attempt } from "./types.js";
/** The isolation level of a transaction. */
export type Isolation = "read committed" | "repeatable read" | "serializable";
/** Adapts a PostgreSQL library for `tx`. H is the library's transaction. */
export interface Database<H> {
    /**
     * Calls `run` in a new transaction, never in a savepoint of another. Rolls back and throws the
     * error if `run` throws. Otherwise it commits, and throws unless PostgreSQL has confirmed that,
     * and without a warning if the library shows those.
     */
    transact(run: (tx: OpenTransaction<H>) => Promise<void>, isolation?: Isolation): Promise<void>;
}
/** A transaction of a `Database`. */
export interface OpenTransaction<H> {
    /**
     * Runs a statement with the parameters $1, $2 and so on. Returns the only column of its first
     * row, if it has one. Errors of PostgreSQL have its SQLSTATE in `code`.
     */
    query(statement: string, ...values: string[]): Promise<string | undefined>;
    /** Calls `use` with the library's transaction, which must refuse queries once `use` has ended. */
    lend<T>(use: (handle: H) => Promise<T>): Promise<T>;
}
/** One attempt at a transaction. */
export declare class Transaction<H> {
    private readonly db;
    private readonly hold;
    private readonly namespace;
    private readonly run;
    private readonly isolation?;
    private readonly effectId;
    private markerSession?;
    private writtenOutcome?;
    private markerExists;
    private rolledBack;
    private endedByFunction;
    constructor(db: Database<H>, hold: Hold, namespace: string, run: (db: H, attempt: Attempt) => unknown, isolation?: Isolation | undefined);
    /** Runs the function unless its marker exists, and settles the key. */
    settle(): Promise<unknown>;
    /** Returns the outcome of the committed marker. An error other than NotStarted is a doubt. */
    private runOrReplayFromMarker;
    /**
     * Begins a transaction and inserts the marker. If one is committed already, it returns its
     * outcome. Otherwise it calls `then`, and commits unless that throws.
     */
    private transactUnlessMarkerExists;
    /** Sends the first statements of a transaction. Returns false if another transaction has inserted the marker. */
    private insertMarker;
    /** Runs the function, and writes its result into the marker. */
    private runAndStoreResult;
    /** Settles after an error, in a new transaction, by what the marker says. */
    private settleByMarkerAfterError;
    /** Returns the text of the outcome that this attempt writes. */
    private encodeAndRememberOutcome;
}
