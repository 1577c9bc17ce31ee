import { Hold } from "./hold.js";
import type { Attempt } from "./types.js";
/** What `tx` needs of a pooled client of node-postgres. */
export interface Connection {
    query(text: string, values?: unknown[]): Promise<{
        rowCount: number | null;
        rows: Record<string, unknown>[];
    }>;
    release(destroy?: boolean): void;
    on(event: "error", listener: () => void): unknown;
    off(event: "error", listener: () => void): unknown;
}
/** What `tx` needs of a Pool of node-postgres. */
export interface Pool<C extends Connection> {
    readonly totalCount: number;
    connect(): Promise<C>;
    /** Not called. The compiler infers C only if both overloads are here. */
    connect(callback: never): void;
}
/** One attempt at a transaction. */
export declare class Transaction<C extends Connection> {
    private readonly pool;
    private readonly hold;
    private readonly run;
    private stage;
    private readonly id;
    private earlier?;
    constructor(pool: Pool<C>, hold: Hold, run: (db: C, attempt: Attempt) => unknown);
    /** Runs the function unless its marker exists, and settles the key. */
    settle(): Promise<unknown>;
    private connected;
    /** Begins, and reports whether the marker is new. This waits for a concurrent attempt. */
    private mark;
    private stored;
    private work;
    /** What a function wrote after its own ROLLBACK may be there. A marker without an outcome stops redrives. */
    private ended;
    /** Returns NotStarted if the attempt certainly left nothing, otherwise an error that is a doubt. */
    private verdictOn;
    /** Looks for the marker with an INSERT, because a SELECT would not wait for a COMMIT under way. */
    private unmarked;
}
