export declare const TRANSACTION_ADVICE: string;
/** Calls the function of `tx`. A runtime without AsyncLocalStorage refuses nothing inside it. */
export declare function runMarkedAsInsideTx<T>(use: () => T): Promise<Awaited<T>>;
/** The error has no key, so the `tx` around it knows that nothing ran, and releases its own. */
export declare function refuseInsideTx(operation: string | undefined): void;
