import { Duration } from "../duration.js";
import type { Probe } from "../index.js";
/** Which requests are guarded, and how. */
export interface Rules<R> {
    /**
     * Returns who sent a request, as a value that never changes, such as a user's number.
     * Different callers can then use the same key, and do not see each other's responses. Use
     * "none" if there is only one caller, or if all may see each other's responses.
     *
     * A replay does not reach the handler, so the caller must be authenticated here or before.
     */
    caller: "none" | ((request: R) => string | number | null | undefined | Promise<string | number | null | undefined>);
    /**
     * The guarded methods. Default: POST, PUT, PATCH and DELETE, for which "*" and "ALL" stand too. Write one that HTTP
     * lacks as "literal:CHARGE". Without POST, a POST whose `_method` names one of them is refused.
     */
    methods?: string[] | undefined;
    /**
     * Whether a request without a key is refused. If false, it passes unguarded. Default: true.
     */
    keyRequired?: boolean | undefined;
    /** The request header that has the key. Default: Idempotency-Key. */
    keyHeader?: string | undefined;
    /**
     * What a duplicate gets if the body of the first response was not stored, as when it was larger
     * than the namespace's `maxResponseBytes`: 409 `idempotency_duplicate` with the verdict ("refuse",
     * the default), or the status and headers with an empty body ("replay").
     */
    onOmitted?: "replay" | "refuse" | undefined;
    /**
     * Statuses that free the key. **The work runs twice if one of them can follow an effect.** By default
     * 401, 403, 407, 425 and 429 leave the key uncertain, unless a sign such as `WWW-Authenticate` or
     * `Retry-After` shows that the service itself has refused the request.
     */
    releaseStatuses?: readonly number[] | undefined;
    /** Statuses that leave the key uncertain even with such a sign, or that would fail it. */
    uncertainStatuses?: readonly number[] | undefined;
    /**
     * Whether an unsettled record shows operators the key as it was sent, where the stored key is a
     * digest. Default: true, unless `caller` returns the value of a header that looks like a credential.
     */
    keepSentKey?: boolean | undefined;
    /** How long a response is replayed. */
    ttl?: Duration | undefined;
    /** How long a duplicate waits for the first response. Default: it gets 409 at once. */
    wait?: Duration | undefined;
    /**
     * Finds out what happened to a request whose handler threw an error or died, when the request
     * is repeated. It gets the key that was sent, and `caller`: as members of the record, or in
     * the URL. Its `response` is JSON, or a response as in docs/gateway/start.md.
     */
    probe?: Probe | undefined;
    /** How long a key stays claimed if the program dies. Default: 40 s. */
    lease?: Duration | undefined;
    /**
     * For how long a retry may run the handler again if its outcome is uncertain. Every effect of
     * the handler must go to a receiver that runs the effect id once. Set it only on such routes.
     */
    redriveFor?: Duration | undefined;
    /** The request header in which the handler finds the effect id. Default: Idempotency-Key. */
    effectHeader?: string | undefined;
    /** The largest body that is guarded. Default: 1 MiB. */
    maxBody?: number | undefined;
}
export declare const MUTATING_METHODS: string[];
/** Returns the guarded methods in upper case. Throws if one is misspelt, because its requests would pass unguarded. */
export declare function guardedMethods<R>({ methods }: Rules<R>): string[];
export declare const keyHeaderName: <R>(rules: Rules<R>) => string;
export declare const effectIdHeaderName: <R>(rules: Rules<R>) => string;
/** Throws if the rules cannot work. */
export declare function validateGuardOptions<R>(rules: Rules<R>): void;
