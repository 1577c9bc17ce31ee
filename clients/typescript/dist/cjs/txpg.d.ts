import type { Database } from "./tx.js";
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
/** Where the clients come from, and what the function gets in place of one. */
export interface Source {
    acquire(): Promise<Connection>;
    release(client: Connection, broken: boolean): void;
    /** Calls `body` in an ORM's transaction on `client`. `end` settles as the real one ends. */
    enter?(client: Connection, body: (handle: unknown) => Promise<unknown>, end: Promise<unknown>): PromiseLike<unknown>;
}
export declare const fromPool: (pool: Pool<Connection>) => Source;
export declare function nodePostgres(source: Source): Database<unknown>;
/** Such a COMMIT succeeds, although the standby may lack the transaction. */
export declare const WARNED = "PostgreSQL has warned at COMMIT, as it does when a wait for a synchronous standby is cancelled";
