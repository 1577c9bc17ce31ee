import type { Warn } from "./warnings.js";
/** Like requestDigest, but undefined unless the request is plain data, and can be digested without waiting. */
export declare const requestDigestAtOnce: (request: unknown) => string | undefined;
/** Returns the digest of a request in which containers count by their content. */
export declare function requestDigest(request: unknown, warn: Warn): Promise<string>;
