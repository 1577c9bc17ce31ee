import type { Warn } from "./warnings.js";
/** Notes a function with a default operation, and warns if another has the same. */
export declare function warnOfNamesake(namespace: string, run: {
    name: string;
}, warn: Warn): void;
