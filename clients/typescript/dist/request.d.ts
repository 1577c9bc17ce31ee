import { Members } from "./tags.js";
import type { Warn } from "./warnings.js";
/** Like requestDigest, but undefined unless the request is plain data, and can be digested without waiting. */
export declare const requestDigestAtOnce: (request: unknown) => string | undefined;
/** Returns the digest of a request in which containers count by their content. */
export declare function requestDigest(request: unknown, warn: Warn): Promise<string>;
/** Returns what counts of a request, as JSON. `seen` gets each instance of a class, with the object that stands for it. */
export declare function contentOf(request: unknown, warn: Warn, seen?: (instance: object, members: Members) => void): Promise<unknown>;
