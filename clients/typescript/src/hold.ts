import type { Background } from "./background.js";
import { Outcome, isTemporary } from "./backlog.js";
import { ms, written } from "./duration.js";
import { warningOfMissingId } from "./effectid.js";
import { Failed, NotReplayable, NotStarted, OncedError, Refused, Uncertain, Unrecorded, isVerdict, refused } from "./errors.js";
import { Verbatim } from "./jsontext.js";
import { reasonOf } from "./naming.js";
import type { Answer } from "./nodes.js";
import { now, onAbort, sleep } from "./platform.js";
import { Result, finished, resultOf } from "./result.js";
import { untag } from "./tags.js";
import type { Attempt, Call, KeyRecord } from "./types.js";
import { Warn, messageOf } from "./warnings.js";

const DOUBT_PATIENCE = 1000; // ms that a caller waits until the cluster knows of a doubt
const LATE_RENEWAL = 2000; // ms that a renewal gets after the end of its lease
const HOLD = Symbol();
const LONGEST_TTL = 365 * 24 * 3600 * 1000;
/**
 * Codes that mean that the claim is lost: somebody else or nobody holds the key, or it is
 * settled.
 */
const LOST = [
  "idempotency_uncertain", "idempotency_stale_token", "idempotency_not_found", "idempotency_already_settled",
  "idempotency_cancelled", "idempotency_held", "namespace_not_found", "namespace_retired",
];

/** What a Hold needs of a cluster. */
export interface Keeper {
  readonly budget: number;
  readonly nodes: { readonly generation: number };
  readonly background: Background;
  warnAbout(operation?: string): Warn;
  settle(op: string, outcome: string, body: Record<string, unknown>, deadline?: number): Promise<Answer>;
  conclude(outcome: Outcome): Promise<void>;
}

const describeRedaction = ({ redacted, namespace }: Partial<KeyRecord>): string =>
  `its record has "[REDACTED]" at ${JSON.stringify(redacted)}. Return only the fields that you need, or store secrets: onced ns set ${namespace} --redact=false`;

export function warnRedacted(record: Partial<KeyRecord>, warn: Warn): void {
  if (!record.redacted?.length) return;
  warn(`a retry gets ${record.status === "failed" ? "this failure without its secrets" : "NotReplayable"}, because ${describeRedaction(record)}`);
}

/** Returns the value of a settled record, or throws its failure. */
export function replay(record: Partial<KeyRecord>, warn: Warn): unknown {
  const told = <E extends OncedError>(error: E) => Object.assign(error, { key: record.key }), { key, redacted } = record;
  if (record.status === "failed") {
    warnRedacted(record, warn);
    throw told(Object.assign(new Failed(record.errorCode, untag(record.response)), { replayed: true }));
  }
  if (record.responseOmitted || !("response" in record)) throw told(new NotReplayable(`${key}: it was done before, and what it gave was not kept`));
  const stored = untag(record.response);
  if (redacted?.length) throw told(new NotReplayable(`${key}: it was done before, but ${describeRedaction(record)}`, { stored, redacted }));
  return stored;
}

const responseOf = (json: unknown): Outcome["response"] => (json === undefined ? "omitted" : json instanceof Verbatim ? json : new Verbatim(JSON.stringify(json)));

/** A claimed key. It renews the lease until the outcome is known. */
export class Hold {
  /** All attempts share it. An accessor of their own would keep each response alive until V8's next full collection. */
  private static readonly signal: PropertyDescriptor & ThisType<{ [HOLD]: Hold }> = {
    configurable: true,
    enumerable: true,
    get() { return this[HOLD].replaced ?? this[HOLD].controller().signal; },
    set(other: AbortSignal) { this[HOLD].replaced = other; },
  };

  readonly attempt: Attempt;
  readonly warn: Warn;
  private lost?: AbortController; // made on demand: it costs more than the rest of a call
  private replaced?: AbortSignal; // what the work has assigned to its attempt
  private unwatch?: () => void;
  private renewal?: ReturnType<typeof setTimeout>; // set from the start of the work to its end
  /** The work has ended. */
  ended = false;
  /** For its doubt: the request may have come from anybody. */
  unbindsIfNotApplied = false;
  private generation: number;
  private length: number;
  private sent: number;
  private renewUntil = Infinity;

  constructor(private readonly cluster: Keeper, private readonly granted: Answer, private readonly call: Pick<Call, "lease" | "signal" | "operation"> = {}) {
    const { record, token, attempt, previousAttempt, leaseRemainingMs, effectId, redriveUntil, redrives = 0 } = granted.body;
    this.length = leaseRemainingMs;
    this.sent = granted.sent;
    this.generation = cluster.nodes.generation;
    const fields = Object.defineProperty({ key: record.key, token, number: attempt, previous: previousAttempt }, HOLD, { value: this });
    const own = Object.defineProperty(fields, "signal", Hold.signal) as Attempt;
    this.warn = cluster.warnAbout(call.operation);
    this.attempt = effectId ? Object.assign(own, { effectId, redriveUntil, redrives }) : warningOfMissingId(own, this.warn);
  }

  private controller(): AbortController {
    if (this.lost) return this.lost;
    const lost = (this.lost = new AbortController()), { signal } = this.call;
    if (signal?.aborted) lost.abort(signal.reason);
    else if (signal && !this.ended) this.unwatch = onAbort(signal, () => lost.abort(signal.reason));
    return lost;
  }

  /** Says that the work has ended. */
  private end(): void {
    this.ended = true;
    this.unwatch?.();
    this.stopRenewing();
  }

  private stopRenewing(): void {
    if (this.renewal === undefined) return;
    clearTimeout(this.renewal);
    this.renewal = undefined;
    this.cluster.background.end();
  }

  /** Returns a Hold that settles the same attempt with the time limits of another cluster. */
  through(cluster: Keeper): Hold {
    const hold = new Hold(cluster, this.granted);
    hold.attempt.ttl = this.attempt.ttl;
    hold.generation = this.generation;
    return hold;
  }

  /** Stops renewing after one more lease. An outcome can still be recorded later. */
  abandon(): void {
    this.renewUntil = Math.min(this.renewUntil, now() + this.length);
  }

  private body(members: Record<string, unknown>): Record<string, unknown> {
    return Object.assign({ key: this.attempt.key, token: this.attempt.token }, members);
  }

  /** Starts renewing if the work may start now, and reports whether it may. */
  beginAtOnce(): boolean {
    if (this.call.signal?.aborted || !(now() - this.sent < 0.8 * this.length)) return false;
    this.cluster.background.begin();
    this.renewAt(this.sent + this.length / 3);
    return true;
  }

  /** Makes sure that the work starts in the first 80 % of the lease. Otherwise it releases the key, or calls `giveBack` if it cannot for now. */
  async begin(giveBack?: () => void): Promise<void> {
    let why: unknown;
    try {
      for (let tries = 0; tries < 3 && !this.call.signal?.aborted; tries++) {
        if (this.beginAtOnce()) return;
        await this.extend(now() + this.cluster.budget);
      }
      why = this.call.signal?.aborted ? this.call.signal.reason : new Error(`a lease of ${this.length} ms ends before the responses arrive: ask for a longer lease`);
    } catch (e) {
      why = e;
    }
    this.end();
    if (this.attempt.redrives) throw await this.doubt(why);
    try {
      await this.cluster.settle("release", "released", this.body({ reason: "nothing ran" }));
    } catch (e) {
      if (this.takenOver(e)) throw await this.doubt(why);
      if (isTemporary(e)) giveBack?.();
    }
    throw this.told(new NotStarted("nothing was started, and the key was given back", { cause: why }));
  }

  private async extend(deadline: number): Promise<void> {
    const body = this.body(this.call.lease === undefined ? {} : { lease: written(this.call.lease) });
    const answer = await this.cluster.settle("extend", "extended", body, deadline);
    if (!(answer.body.leaseRemainingMs >= 0)) throw refused("idempotency_unavailable", "the response has no lease");
    [this.length, this.sent] = [answer.body.leaseRemainingMs, answer.sent];
  }

  private renewAt(moment: number): void {
    this.renewal = setTimeout(() => this.cluster.background.start(this.renew()), Math.max(0, Math.ceil(moment - now())));
  }

  /**
   * Extends the lease, and retries until it ends. A renewal after that, as in a process that was
   * paused, gets one real try: the cluster grants it unless the key has gone to somebody else.
   */
  private async renew(): Promise<void> {
    const ends = this.sent + this.length, late = now() >= ends;
    if (now() >= this.renewUntil) return late ? this.lose(new Error("the caller has gone, and the lease has ended")) : this.renewAt(ends);
    // Unless the grant rules it out, another attempt may be running by now.
    if (late && !this.granted.body.exclusive) this.controller().abort(refused("idempotency_unavailable", "the lease ended before it could be renewed"));
    try {
      await this.extend(late ? now() + LATE_RENEWAL : ends);
      if (!this.ended) this.renewAt(this.sent + this.length / 3);
    } catch (e) {
      if (this.ended) return;
      if (late || LOST.includes((e as Refused).code)) this.lose(e);
      else this.renewAt(Math.min(now() + this.length / 10, ends));
    }
  }

  private lose(why: unknown): void {
    this.stopRenewing();
    this.controller().abort(why);
  }

  /** Runs the guarded code, and records its outcome. */
  async work<T>(run: (attempt: Attempt) => T | Promise<T>): Promise<T> {
    let value: unknown;
    try {
      if (this.call.signal?.aborted) throw new NotStarted(undefined, { cause: this.call.signal.reason });
      value = await run(this.attempt);
      if (typeof value === "object") value = await finished(value);
    } catch (e) {
      throw await this.failWith(e);
    }
    return await this.commit(value);
  }

  /** Records the outcome that the error stands for, and returns the error to throw. */
  async failWith(error: unknown): Promise<OncedError> {
    if (!isVerdict(error)) return this.doubt(error);
    return error instanceof NotStarted ? this.release(error) : this.fail(error);
  }

  /** Records that the work was successful, and returns the value for the first caller. */
  commit(value: unknown): Promise<any> {
    return this.record(resultOf(value, this.warn), value);
  }

  /** Commits a result that is prepared already. */
  async record({ json, first }: Result, value: unknown = first): Promise<unknown> {
    this.end();
    try {
      await this.conclude("commit", this.outcome({}), responseOf(json));
      return first;
    } catch (e) {
      throw this.unrecorded(e, value);
    }
  }

  async fail(error: Failed, prepared?: Pick<Result, "json">): Promise<OncedError> {
    if (this.attempt.redrives && !error.allAttempts) return this.doubt(error); // an earlier attempt may have succeeded
    this.end();
    // Without an effectId the cluster may be below feature level 3, and refuse allAttempts.
    const body = this.outcome({ errorCode: error.code, allAttempts: (error.allAttempts && Boolean(this.attempt.redriveUntil)) || undefined });
    try {
      await this.conclude("fail", body, error.response === undefined && !prepared ? undefined : responseOf((prepared ?? resultOf(error.response, this.warn)).json));
      return this.told(error);
    } catch (e) {
      return this.unrecorded(e, undefined, error);
    }
  }

  private conclude(op: Outcome["op"], body: Outcome["body"], response: Outcome["response"]): Promise<void> {
    return this.cluster.conclude({ op, body, response, generation: this.generation, warn: this.warn });
  }

  async release(error: NotStarted): Promise<OncedError> {
    if (this.attempt.redrives) return this.doubt(error); // an earlier attempt may have run
    this.end();
    try {
      await this.cluster.settle("release", "released", this.body({ reason: "not started", unbound: error.unbound || undefined }));
    } catch (e) {
      if (this.takenOver(e)) return this.doubt(error);
      // The caller no longer holds the key, which is what a release is for.
      if (!["idempotency_stale_token", "idempotency_not_found"].includes((e as Refused).code)) return this.unrecorded(e, undefined, error);
    }
    return this.told(error);
  }

  /** Whether the refusal of a release means that a redrive may have run. */
  private takenOver(refusal: unknown): boolean {
    return Boolean(this.attempt.redriveUntil) && (refusal as Refused).code === "idempotency_stale_token";
  }

  /**
   * Tells the cluster that the work has stopped and its outcome is not known. After a second
   * this continues in the background.
   */
  private async doubt(cause: unknown): Promise<OncedError> {
    this.end();
    const said = this.cluster.settle("doubt", "doubted", this.body({ reason: reasonOf(cause), unbound: this.unbindsIfNotApplied || undefined }));
    this.cluster.background.start(said);
    await sleep(DOUBT_PATIENCE, undefined, said);
    const { key, token, redriveUntil } = this.attempt;
    const next = redriveUntil ? `a retry can settle it until ${redriveUntil}` : "the key will not run again: check what happened, then run onced resolve";
    return new Uncertain(`${key}: the outcome is unknown, and ${next}`, key, token, { cause, redriveUntil });
  }

  private outcome(members: Record<string, unknown>): Record<string, unknown> {
    const { ttl } = this.attempt;
    try {
      if (Number.isNaN(ttl)) throw new TypeError("NaN is not a duration");
      if (ttl !== undefined) return this.body({ ...members, ttl: written(Math.min(Math.max(ms(ttl), 1), LONGEST_TTL)) });
    } catch (e) {
      this.warn(`the outcome is replayed for the usual time, because its ttl is malformed: ${messageOf(e)}`, "ttl");
    }
    return this.body(members);
  }

  private unrecorded(why: unknown, value: unknown, cause: unknown = why): Unrecorded {
    const lost = LOST.includes((why as Refused).code);
    if (!lost) {
      this.cluster.background.start(this.cluster.settle("doubt", "doubted", this.body({ reason: "its holder knows the outcome and could not record it" })));
    }
    const { key, token } = this.attempt;
    const again = lost ? "this attempt can no longer record it, so check the key's record" : "record it again with the token of this error";
    const next = isTemporary(why) && !(cause instanceof NotStarted) ? "the client keeps trying while this process lives" : again;
    const message = `${key}: the work ended, and the cluster does not know how (${(why as Error).message}): ${next}`;
    return new Unrecorded(message, key, token, value, { cause });
  }

  private told(error: OncedError): OncedError {
    return Object.assign(error, { key: this.attempt.key });
  }
}
