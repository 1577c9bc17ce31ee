import type { Warn } from "../warnings.js";
import type { Incoming } from "./message.js";
/** `methodGuarded`: the request would be guarded if it had a key in `keyHeader`. */
export declare function warnIfUnguardedHasKey({ method, path, headers }: Omit<Incoming, "body">, keyHeader: string, methodGuarded: boolean, warn: Warn): void;
/** Warns once for each route and location of a key. */
export declare function warnOfIgnoredIdempotencyKey({ method, path }: Pick<Incoming, "method" | "path">, location: string, remedy: string, warn: Warn): void;
/** Returns a function that warns of an unguarded POST with JSON, once for each route. */
export declare function newJsonPostWarner(warn: Warn): (route: string) => void;
