import type { Warn } from "./warnings.js";
/** Returns the token without the white space around it. */
export declare function tokenOf(text: string): string;
/** Returns a function that reads the token every few seconds, and with `anew` at once. Concurrent calls share one read. */
export declare function tokenIn(file: string, warn: Warn): (anew: boolean) => string | undefined | Promise<string | undefined>;
