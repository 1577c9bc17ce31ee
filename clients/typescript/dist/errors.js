const KINDS = Symbol.for("onced.errorKinds");
/**
 * The base class of all errors of a guarded call. Guarded code throws `NotStarted` and `Failed`
 * to say what happened to its work. The call throws all of these errors.
 */
export class OncedError extends Error {
    constructor(code, message, options) {
        super(message, options);
        this.code = code;
        this.name = this.constructor.name;
    }
    /** Also recognises the errors of another copy of this package, as `require` and `import` load. */
    static [Symbol.hasInstance](value) {
        if (!Object.hasOwn(this.prototype, KINDS))
            return Function.prototype[Symbol.hasInstance].call(this, value); // a user's subclass
        return kindsOf(value).includes(kindsOf(this.prototype)[0]);
    }
}
/**
 * The work certainly did not start and will not. The next caller runs it. A refused connection
 * is such a case; a timeout after sending is not. With `unbound`, the next caller may use the
 * key for another request: this one was refused without any effect, for example because its
 * card was declined or its caller was not signed in.
 */
export class NotStarted extends OncedError {
    constructor(message = "the work did not start: the next caller runs it", options = {}) {
        super("not_started", message, options);
        this.unbound = options.unbound ?? false;
    }
}
/**
 * The work failed for good. Every caller gets this error, and the work does not run again.
 * `code` is recorded, and so is `response`, which may be any JSON.
 */
export class Failed extends OncedError {
    constructor(code = "failed", response, options) {
        super(/^[ -~]{1,128}$/.test(code) ? code : "failed", code, options);
        this.response = response;
        /** Whether an earlier attempt has failed, and nothing ran now. */
        this.replayed = false;
        this.allAttempts = options?.allAttempts ?? false;
    }
}
/**
 * Nobody knows whether the work was done, and it does not run again. Do not use a new key: that
 * can do the work twice. Ask the service that does the work. Then record the answer with
 * `client.commit`, `fail` or `release` and the `key` and `token` of this error, or with `onced
 * resolve`. If there is no token, an earlier attempt is uncertain, and this call ran nothing.
 */
export class Uncertain extends OncedError {
    constructor(message, key, token, options) {
        super("idempotency_uncertain", message, options);
        this.token = token;
        this.redriveUntil = options?.redriveUntil;
        this.key = key;
    }
}
/**
 * The work has ended, but its outcome could not be recorded in time. `value` is what it returned,
 * or `cause` what it threw. If the cluster was unavailable, the client keeps trying to record a
 * result or a failure while the process lives. `client.commit`, `fail` and `release` do it by hand.
 */
export class Unrecorded extends OncedError {
    constructor(message, key, token, value, options) {
        super("unrecorded", message, options);
        this.token = token;
        this.value = value;
        this.key = key;
    }
}
/**
 * The work was done before, but this call cannot get the same result: the result was too large,
 * could not be stored exactly, or has lost its secrets. Do not repeat the work with a new key.
 */
export class NotReplayable extends OncedError {
    constructor(message, options = {}) {
        super("not_replayable", message);
        this.stored = options.stored;
        this.redacted = options.redacted ?? [];
    }
}
/** Nothing ran. `code` is the reason (docs/reference/api.md lists them). */
export class Refused extends OncedError {
    constructor(code, detail = "", told = {}) {
        super(code, detail ? `${code}: ${detail}` : code, told);
        this.detail = detail;
        this.applied = told.applied;
        this.retryAfter = told.retryAfter ?? 0;
        this.record = told.record;
        this.key = told.key;
        this.verdict = told.verdict;
    }
}
/** Another call is doing the work. Call again later, or with `wait`. */
export class InFlight extends Refused {
}
/** The key was used for another request or operation. This is a bug: do not retry. */
export class Conflict extends Refused {
}
/** The key is too old to run or to be replayed. Without a `verdict` its work may never have run. */
export class Expired extends Refused {
}
/** No node decided in time, so nothing ran. Call again later. With the code `wrong_cluster`, check the endpoints first. */
export class Unavailable extends Refused {
}
const kindsOf = (value) => value?.[KINDS] ?? [];
for (const [kind, { prototype }] of Object.entries({ OncedError, NotStarted, Failed, Uncertain, Unrecorded, NotReplayable, Refused, InFlight, Conflict, Expired, Unavailable })) {
    Object.defineProperty(prototype, KINDS, { value: [kind, ...kindsOf(prototype)] });
}
/**
 * Reports whether guarded code says with this error what happened to its work. An error with a
 * key comes from another call inside it, and says nothing about the rest.
 */
export const isVerdict = (error) => (error instanceof NotStarted || error instanceof Failed) && !error.key;
/** Returns an error of the class for the code. */
export function refused(code, detail, told) {
    const classes = {
        idempotency_in_flight: InFlight, idempotency_key_conflict: Conflict, idempotency_key_expired: Expired,
        idempotency_unavailable: Unavailable, overloaded: Unavailable, internal: Unavailable, wrong_cluster: Unavailable,
    };
    return new (Object.hasOwn(classes, code) ? classes[code] : Refused)(code, detail, told);
}
