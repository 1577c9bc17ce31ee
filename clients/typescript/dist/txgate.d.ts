/** Admits queries while the function runs. */
export declare class TransactionQueryGate {
    open: boolean;
    private readonly pending;
    /** Throws if the function has ended. */
    throwIfClosed(): void;
    /** Sends a query of the function. */
    sendQueryIfOpen<T>(send: () => PromiseLike<T>): Promise<T>;
    /** Runs the function. Queries that it has not awaited still belong to its transaction. */
    openWhileRunningThenDrain<T>(use: () => Promise<T>): Promise<T>;
}
