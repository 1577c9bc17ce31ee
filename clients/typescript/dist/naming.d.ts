import type { Refused } from "./errors.js";
export declare const isValidCorrelationId: (id: unknown) => id is string;
/** Sends keys as their callers sent them, unless a node of 0.3.0 or older has just refused one. */
export declare class CallersOriginalKeyField {
    private omitUntil;
    /** Returns the field `sentKey` of a reserve. */
    sanitizeOrOmit(sent: unknown, stored: string): string | undefined;
    /** Takes the field out of a reserve if it was refused for it, and reports whether it was. */
    dropIfUnsupported({ code, detail }: Refused, reserve: Record<string, unknown>): boolean;
}
/** Gives an error that this package has made the reason to record if it leaves a key uncertain. */
export declare function withDoubtReason<E extends object>(error: E, reason: string): E;
/** Returns the reason of a doubt. It never has an error's text, which may hold secrets or a customer's data. */
export declare const reasonOf: (error: unknown) => string;
/** Names the types of an error and of its causes, and says if it is a timeout. */
export declare function describeCauseChainTypes(error: unknown): string;
