const KINDS = Symbol.for("onced.errorKinds");

/**
 * The base class of all errors of a guarded call. Guarded code throws `NotStarted` and `Failed`
 * to say what happened to its work. The call throws all of these errors.
 */
export class OncedError extends Error {
  override name = this.constructor.name;
  /** The key of the call that threw it. */
  key?: string;

  constructor(readonly code: string, message: string, options?: { cause?: unknown }) {
    super(message, options);
  }

  /** Also recognises the errors of another copy of this package, as `require` and `import` load. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    if (!Object.hasOwn(this.prototype, KINDS)) return Function.prototype[Symbol.hasInstance].call(this, value); // a user's subclass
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
  readonly unbound: boolean;

  constructor(message = "the work did not start: the next caller runs it", options: { cause?: unknown; unbound?: boolean | undefined } = {}) {
    super("not_started", message, options);
    this.unbound = options.unbound ?? false;
  }
}

/**
 * The work failed for good. Every caller gets this error, and the work does not run again.
 * `code` is recorded, and so is `response`, which may be any JSON.
 */
export class Failed extends OncedError {
  /** Whether an earlier attempt has failed, and nothing ran now. */
  replayed = false;
  /**
   * The failure holds for every attempt with this `effectId`, because the receiver has stored
   * it. Without this a failure in a redrive leaves the key uncertain.
   */
  readonly allAttempts: boolean;

  constructor(code = "failed", readonly response?: unknown, options?: { cause?: unknown; allAttempts?: boolean | undefined }) {
    super(/^[ -~]{1,128}$/.test(code) ? code : "failed", code, options);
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
  /** With `redriveFor`: until when a retry of the call can settle the key. */
  readonly redriveUntil?: string;

  constructor(message: string, key: string, readonly token?: string, options?: { cause?: unknown; redriveUntil?: string }) {
    super("idempotency_uncertain", message, options);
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
  constructor(message: string, key: string, readonly token: string, readonly value?: unknown, options?: { cause?: unknown }) {
    super("unrecorded", message, options);
    this.key = key;
  }
}

/**
 * The work was done before, but this call cannot get the same result: the result was too large,
 * could not be stored exactly, or has lost its secrets. Do not repeat the work with a new key.
 */
export class NotReplayable extends OncedError {
  /** After secret redaction: the stored result, with "[REDACTED]" in place of each secret. */
  readonly stored?: unknown;
  /** The JSON pointers of those secrets in the record, where "" stands for all further ones. Empty if no result is stored. */
  readonly redacted: readonly string[];

  constructor(message: string, options: { stored?: unknown; redacted?: readonly string[] | undefined } = {}) {
    super("not_replayable", message);
    this.stored = options.stored;
    this.redacted = options.redacted ?? [];
  }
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
export class Refused extends OncedError {
  applied?: "no" | "unknown";
  readonly retryAfter: number;
  readonly record?: Record<string, unknown>;
  /** With Expired: `committed` or `failed`, if it is known how the work had ended. */
  readonly verdict?: string;

  constructor(code: string, readonly detail = "", told: Told = {}) {
    super(code, detail ? `${code}: ${detail}` : code, told);
    this.applied = told.applied;
    this.retryAfter = told.retryAfter ?? 0;
    this.record = told.record;
    this.key = told.key;
    this.verdict = told.verdict;
  }
}

/** Another call is doing the work. Call again later, or with `wait`. */
export class InFlight extends Refused {}
/** The key was used for another request or operation. This is a bug: do not retry. */
export class Conflict extends Refused {}
/** The key is too old to run or to be replayed. Without a `verdict` its work may never have run. */
export class Expired extends Refused {}
/** No node decided in time, so nothing ran. Call again later. With the code `wrong_cluster`, check the endpoints first. */
export class Unavailable extends Refused {}

const kindsOf = (value: unknown): string[] => (value as { [KINDS]?: string[] } | undefined)?.[KINDS] ?? [];

for (const [kind, { prototype }] of Object.entries({ OncedError, NotStarted, Failed, Uncertain, Unrecorded, NotReplayable, Refused, InFlight, Conflict, Expired, Unavailable })) {
  Object.defineProperty(prototype, KINDS, { value: [kind, ...kindsOf(prototype)] });
}

/**
 * Reports whether guarded code says with this error what happened to its work. An error with a
 * key comes from another call inside it, and says nothing about the rest.
 */
export const isVerdict = (error: unknown): error is NotStarted | Failed => (error instanceof NotStarted || error instanceof Failed) && !error.key;

/** Returns an error of the class for the code. */
export function refused(code: string, detail?: string, told?: Told): Refused {
  const classes: Record<string, typeof Refused> = {
    idempotency_in_flight: InFlight, idempotency_key_conflict: Conflict, idempotency_key_expired: Expired,
    idempotency_unavailable: Unavailable, overloaded: Unavailable, internal: Unavailable, wrong_cluster: Unavailable,
  };
  return new (Object.hasOwn(classes, code) ? classes[code] : Refused)(code, detail, told);
}
