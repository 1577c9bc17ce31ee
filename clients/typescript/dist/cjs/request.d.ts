import type { Warn } from "./warnings.js";
/** Returns the digest of a request in which containers count by their content. */
export declare function requestDigest(request: unknown, warn: Warn): Promise<string>;
