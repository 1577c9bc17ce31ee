"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.RESPONSE_LIMIT_HINT = exports.DEFAULT_RESPONSE_BYTES = exports.MAX_RESPONSE_BYTES = void 0;
/** The largest `maxResponseBytes` of a namespace. A call has space for such a response and its other fields. */
exports.MAX_RESPONSE_BYTES = 1 << 20;
/** The `maxResponseBytes` of a new namespace. */
exports.DEFAULT_RESPONSE_BYTES = 256 << 10;
/** Names the limit in a message. */
exports.RESPONSE_LIMIT_HINT = "the namespace's maxResponseBytes (it counts encoded bytes, and an admin can raise it to 1 MiB)";
