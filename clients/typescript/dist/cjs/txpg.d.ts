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
export interface ConnectionSource {
    acquire(): Promise<Connection>;
    release(client: Connection, broken: boolean): void;
    /** Calls `body` in an ORM's transaction on `client`. `end` settles as the real one ends. */
    runInOrmTransaction?(client: Connection, body: (handle: unknown) => Promise<unknown>, end: Promise<unknown>): PromiseLike<unknown>;
}
export declare const poolConnectionSource: (pool: Pool<Connection>) => ConnectionSource;
export declare function nodePostgresAdapter(source: ConnectionSource): Database<unknown>;
/** Such a COMMIT succeeds, although the standby may lack the transaction. */
export declare const COMMIT_WARNING_MESSAGE = "PostgreSQL has warned at COMMIT, as it does when a wait for a synchronous standby is cancelled";
