import type { Database, Isolation } from "./tx.js";
/** What the function of `tx` gets for a PrismaClient, a Drizzle database or a Knex instance. */
export type TransactionOf<D> = D extends {
    $transaction(run: (tx: infer H) => never, ...more: never[]): unknown;
} ? H : D extends {
    transaction(run: (tx: infer H) => never, ...more: never[]): unknown;
} ? H : never;
/** A PrismaClient, a Drizzle database or a Knex instance. */
export type Orm = {
    $transaction: unknown;
} | {
    transaction: unknown;
};
/** Returns the adapter for what was passed to `tx`, or throws if there is none. */
export declare function adapt(db: unknown, isolation?: Isolation): Database<unknown>;
