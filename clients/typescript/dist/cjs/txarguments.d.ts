interface Writes {
    assigned: boolean;
    writes: string;
}
/** A connection or a transaction of some library. */
interface Handle {
    /** False if it is certainly in no transaction. */
    mayBeInTransaction(): boolean;
    /** Absent if the database is not PostgreSQL. */
    query?(statement: string): PromiseLike<Writes[] | {
        rows: Writes[];
    }>;
    /** An object holds it, so the function may have nothing to do with it. */
    isHeld?: boolean;
}
/** Returns the connections among arguments and the fields of plain ones, and the transactions that `self` or an instance among them holds. */
export declare function handlesAmong(self: unknown, args: unknown[]): Handle[];
/** The wrapped functions of a client that were found to leave writes uncommitted. */
export declare class UncommittedWrites {
    private readonly functions;
    /** Calls `once` with work that fails if `run` leaves writes on a handle. `identity` is the same for all closures of a function. */
    watch<R>(handles: Handle[], operation: string, identity: string, run: () => unknown, once: (work: () => Promise<unknown>) => Promise<R>): Promise<R>;
}
export {};
