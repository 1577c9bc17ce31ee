import type { Attempt } from "./types.js";
import type { Warn } from "./warnings.js";
/**
 * Returns the effect id and the suffix, with nothing between them. Send it as the receiver's
 * idempotency key, with another suffix for each effect. Throws an ordinary error if there is no id.
 */
export declare function effectIdWith(attempt: Pick<Attempt, "key" | "effectId"> | undefined, suffix?: string): string;
/** Returns an attempt without an effect id as its work gets it. A getter would make `"effectId" in attempt` true. */
export declare const warningOfMissingId: (attempt: Attempt, warn: Warn) => Attempt;
