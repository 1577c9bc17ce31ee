/** The largest `maxResponseBytes` of a namespace. A call has space for such a response and its other fields. */
export declare const MAX_RESPONSE_BYTES: number;
/** The `maxResponseBytes` of a new namespace. */
export declare const DEFAULT_RESPONSE_BYTES: number;
/** Names the limit in a message. */
export declare const RESPONSE_LIMIT_HINT = "the namespace's maxResponseBytes (it counts encoded bytes, and an admin can raise it to 1 MiB)";
