import { Incoming, Outgoing } from "./message.js";
export declare function httpOperationName(method: string, path: string): Promise<string>;
export declare const isEquivalentPath: (a: string, b: string) => boolean;
/**
 * Returns other names that the request's operation may be recorded under. `stored` is the
 * record's, if it can be read. Without it, or if it is a digest, the usual spellings are guessed.
 */
export declare function operationsForPathSpellings({ method, path }: Incoming, stored?: string): Promise<string[]>;
/** Returns the path that a 301, 307 or 308 leads to, if it changes neither host nor query. */
export declare function redirectTargetPath(request: Incoming, response: Outgoing): string | undefined;
/** Reports whether a response only asks for the same request with or without the final slash. */
export declare function isTrailingSlashRedirect(request: Incoming, response: Outgoing): boolean;
/** Guesses the route of a path. A segment with a digit is taken for an id, unless it is a version. */
export declare const routeOf: (path: string) => string;
