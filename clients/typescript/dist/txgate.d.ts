/** Admits queries while the function runs. */
export declare class Gate {
    open: boolean;
    private readonly pending;
    /** Throws if the function has ended. */
    admit(): void;
    /** Sends a query of the function. */
    pass<T>(send: () => PromiseLike<T>): Promise<T>;
    /** Runs the function. Queries that it has not awaited still belong to its transaction. */
    during<T>(use: () => Promise<T>): Promise<T>;
}
