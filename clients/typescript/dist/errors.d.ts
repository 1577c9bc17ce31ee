/**
 * The base class of all errors of a guarded call. Guarded code throws `NotStarted` and `Failed`
 * to say what happened to its work. The call throws all of these errors.
 */
export declare class OncedError extends Error {
    readonly code: string;
    name: string;
    /** The key of the call that threw it. */
    key?: string;
    constructor(code: string, message: string, options?: {
        cause?: unknown;
    });
    /** Also recognises the errors of another copy of this package, as `require` and `import` load. */
    static [Symbol.hasInstance](value: unknown): boolean;
}
/**
 * The work certainly did not start and will not. The next caller runs it. A refused connection
 * is such a case; a timeout after sending is not. With `unbound`, the next caller may use the
 * key for another request: this one was refused without any effect, for example because its
 * card was declined or its caller was not signed in.
 */
export declare class NotStarted extends OncedError {
    readonly unbound: boolean;
    constructor(message?: string, options?: {
        cause?: unknown;
        unbound?: boolean | undefined;
    });
}
/**
 * The work failed for good. Every caller gets this error, and the work does not run again.
 * `code` is recorded, and so is `response`, which may be any JSON.
 */
export declare class Failed extends OncedError {
    readonly response?: unknown;
    /** Whether an earlier attempt has failed, and nothing ran now. */
    replayed: boolean;
    /**
     * The failure holds for every attempt with this `effectId`, because the receiver has stored
     * it. Without this a failure in a redrive leaves the key uncertain.
     */
    readonly allAttempts: boolean;
    constructor(code?: string, response?: unknown, options?: {
        cause?: unknown;
        allAttempts?: boolean | undefined;
    });
}
/**
 * Nobody knows whether the work was done, and it does not run again. Do not use a new key: that
 * can do the work twice. Ask the service that does the work. Then record the answer with
 * `client.commit`, `fail` or `release` and the `key` and `token` of this error, or with `onced
 * resolve`. If there is no token, an earlier attempt is uncertain, and this call ran nothing.
 */
export declare class Uncertain extends OncedError {
    readonly token?: string | undefined;
    /** With `redriveFor`: until when a retry of the call can settle the key. */
    readonly redriveUntil?: string;
    constructor(message: string, key: string, token?: string | undefined, options?: {
        cause?: unknown;
        redriveUntil?: string;
    });
}
/**
 * The work has ended, but its outcome could not be recorded in time. `value` is what it returned,
 * or `cause` what it threw. If the cluster was unavailable, the client keeps trying to record a
 * result or a failure while the process lives. `client.commit`, `fail` and `release` do it by hand.
 */
export declare class Unrecorded extends OncedError {
    readonly token: string;
    readonly value?: unknown;
    constructor(message: string, key: string, token: string, value?: unknown, options?: {
        cause?: unknown;
    });
}
/**
 * The work was done before, but this call cannot get the same result: the result was too large,
 * could not be stored exactly, or has lost its secrets. Do not repeat the work with a new key.
 */
export declare class NotReplayable extends OncedError {
    /** After secret redaction: the stored result, with "[REDACTED]" in place of each secret. */
    readonly stored?: unknown;
    /** The JSON pointers of those secrets in the record, where "" stands for all further ones. Empty if no result is stored. */
    readonly redacted: readonly string[];
    constructor(message: string, options?: {
        stored?: unknown;
        redacted?: readonly string[] | undefined;
    });
}
/** What the cluster says about a refusal. */
export interface Told {
    /** With Unavailable: "no" if nothing was applied, otherwise "unknown". */
    applied?: "no" | "unknown";
    /** In milliseconds. */
    retryAfter?: number;
    /** What the cluster shows of the key. */
    record?: Record<string, unknown>;
    /** The key of the record. */
    key?: string;
    /** With Expired: how the work had ended, if that is known. */
    verdict?: string;
    cause?: unknown;
}
/** Nothing ran. `code` is the reason (docs/reference/api.md lists them). */
export declare class Refused extends OncedError {
    readonly detail: string;
    applied?: "no" | "unknown";
    readonly retryAfter: number;
    readonly record?: Record<string, unknown>;
    /** With Expired: `committed` or `failed`, if it is known how the work had ended. */
    readonly verdict?: string;
    constructor(code: string, detail?: string, told?: Told);
}
/** Another call is doing the work. Call again later, or with `wait`. */
export declare class InFlight extends Refused {
}
/** The key was used for another request or operation. This is a bug: do not retry. */
export declare class Conflict extends Refused {
}
/** The key is too old to run or to be replayed. Without a `verdict` its work may never have run. */
export declare class Expired extends Refused {
}
/** No node decided in time, so nothing ran. Call again later. With the code `wrong_cluster`, check the endpoints first. */
export declare class Unavailable extends Refused {
}
/**
 * Reports whether guarded code says with this error what happened to its work. An error with a
 * key comes from another call inside it, and says nothing about the rest.
 */
export declare const isVerdict: (error: unknown) => error is NotStarted | Failed;
/** Returns an error of the class for the code. */
export declare function refused(code: string, detail?: string, told?: Told): Refused;
