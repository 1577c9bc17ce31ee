/** The largest `maxResponseBytes` of a namespace. A call has space for such a response and its other fields. */
export const MAX_RESPONSE_BYTES = 1 << 20;
/** The `maxResponseBytes` of a new namespace. */
export const DEFAULT_RESPONSE_BYTES = 256 << 10;
/** Names the limit in a message. */
export const RESPONSE_LIMIT_HINT = "the namespace's maxResponseBytes (it counts encoded bytes, and an admin can raise it to 1 MiB)";
