export declare const MAX_DEPTH = 64;
/**
 * Returns the canonical JSON of a value: RFC 8785, except that integers keep all digits. A
 * bigint is an integer. See docs/reference/semantics.md, "Requests: what counts as the same".
 */
export declare function canonical(value: any, depth?: number): string;
/** Returns the digest with which the cluster compares requests. */
export declare const digest: (request: unknown) => Promise<string>;
/** Like digest, but undefined if that needs Web Crypto. */
export declare function digestAtOnce(request: unknown): string | undefined;
