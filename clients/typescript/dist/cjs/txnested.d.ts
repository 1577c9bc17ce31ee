import type { Warn } from "./warnings.js";
/** Calls the function of `tx`. A runtime without AsyncLocalStorage gives no warning. */
export declare function runMarkedAsInsideTx<T>(use: () => T): Promise<Awaited<T>>;
/** It does not refuse, because the work may have no effect in the database. */
export declare function warnInsideTx(operation: string | undefined, warn: Warn): void;
