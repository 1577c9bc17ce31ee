import { ms, written } from "./duration.js";
import { Failed, NotReplayable, NotStarted, OncedError, Refused, Uncertain, Unrecorded, isVerdict, refused } from "./errors.js";
import { numbersOf } from "./jsontext.js";
import type { Answer } from "./nodes.js";
import { now, sleep } from "./platform.js";
import { Result, finished, resultOf } from "./result.js";
import { untag } from "./tags.js";
import type { Attempt, Call, KeyRecord } from "./types.js";
import { Warn, messageOf } from "./warnings.js";

const DOUBT_PATIENCE = 1000; // ms that a caller waits until the cluster knows of a doubt
const ENDED = "ended"; // without a reason, abort makes an exception with a stack trace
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
  warnAbout(operation?: string): Warn;
  start(work: Promise<unknown>): void;
  settle(op: string, outcome: string, body: Record<string, unknown>, deadline?: number): Promise<Answer>;
  conclude(op: string, outcome: string, body: Record<string, unknown>, response: unknown, warn: Warn): Promise<void>;
}

export function warnRedacted({ redacted, namespace }: Partial<KeyRecord>, warn: Warn): void {
  if (!Array.isArray(redacted) || !redacted.length) return;
  warn(`a retry gets "[REDACTED]" at ${JSON.stringify(redacted)} of the result. To store secrets: onced ns set ${namespace} --redact=false`);
}

export function warnRounded(json: string, warn: Warn): void {
  if (/\d{16}/.test(json) && numbersOf(json).some((n) => /^-?\d{16,}$/.test(n) && String(Number(n)) !== n)) {
    warn("the recorded result has an integer that JavaScript rounds: record it as a string");
  }
}

/** Returns the value of a settled record, or throws its failure. */
export function replay(record: Partial<KeyRecord>, warn: Warn): unknown {
  warnRedacted(record, warn);
  const told = <E extends OncedError>(error: E) => Object.assign(error, { key: record.key });
  if (record.status === "failed") throw told(Object.assign(new Failed(record.errorCode, untag(record.response)), { replayed: true }));
  if (record.responseOmitted || !("response" in record)) throw told(new NotReplayable(`${record.key}: it was done before, and what it gave was not kept`));
  return untag(record.response);
}

/** A claimed key. It renews the lease until the outcome is known. */
export class Hold {
  readonly attempt: Attempt;
  readonly warn: Warn;
  private readonly lost = new AbortController();
  private readonly ended = new AbortController();
  private length: number;
  private sent: number;
  private renewUntil = Infinity;

  constructor(private readonly cluster: Keeper, private readonly granted: Answer, private readonly call: Pick<Call, "lease" | "signal" | "operation"> = {}) {
    const { record, token, attempt, previousAttempt, leaseRemainingMs, effectId, redriveUntil, redrives = 0 } = granted.body;
    [this.length, this.sent] = [leaseRemainingMs, granted.sent];
    call.signal?.addEventListener("abort", () => this.lost.abort(call.signal?.reason), { signal: this.ended.signal });
    this.attempt = { key: record.key, token, number: attempt, previous: previousAttempt, signal: this.lost.signal };
    if (effectId) Object.assign(this.attempt, { effectId, redriveUntil, redrives });
    this.warn = cluster.warnAbout(call.operation);
  }

  /** Returns a Hold that settles the same attempt with the time limits of another cluster. */
  through(cluster: Keeper): Hold {
    const hold = new Hold(cluster, this.granted);
    hold.attempt.ttl = this.attempt.ttl;
    return hold;
  }

  /** Stops renewing after one more lease. An outcome can still be recorded later. */
  abandon(): void {
    this.renewUntil = Math.min(this.renewUntil, now() + this.length);
  }

  private body(members: Record<string, unknown>): Record<string, unknown> {
    return { key: this.attempt.key, token: this.attempt.token, ...members };
  }

  /** Makes sure that the work starts in the first 80 % of the lease. */
  async begin(): Promise<void> {
    let why: unknown = new Error(`a lease of ${this.length} ms ends before the answers arrive: ask for a longer lease`);
    try {
      for (let tries = 0; tries < 3 && !this.call.signal?.aborted; tries++) {
        if (now() - this.sent < 0.8 * this.length) return this.cluster.start(this.renew());
        await this.extend(now() + this.cluster.budget);
      }
      if (this.call.signal?.aborted) why = this.call.signal.reason;
    } catch (e) {
      why = e;
    }
    this.ended.abort(ENDED);
    if (this.attempt.redrives) throw await this.doubt(why);
    try {
      await this.cluster.settle("release", "released", this.body({ reason: "nothing ran" }));
    } catch (e) {
      if (this.takenOver(e)) throw await this.doubt(why);
    }
    throw this.told(new NotStarted("nothing was started, and the key was given back", { cause: why }));
  }

  private async extend(deadline: number): Promise<void> {
    const body = this.body(this.call.lease === undefined ? {} : { lease: written(this.call.lease) });
    const answer = await this.cluster.settle("extend", "extended", body, deadline);
    if (!(answer.body.leaseRemainingMs >= 0)) throw refused("idempotency_unavailable", "an answer without a lease");
    [this.length, this.sent] = [answer.body.leaseRemainingMs, answer.sent];
  }

  /** Extends the lease after a third of it, and retries if necessary. */
  private async renew(): Promise<void> {
    const ended = this.ended.signal;
    for (let next = this.length / 3; ; ) {
      await sleep(this.sent + next - now(), ended);
      if (ended.aborted) return;
      const ends = this.sent + this.length;
      if (now() >= this.renewUntil) {
        await sleep(ends - now(), ended);
        if (!ended.aborted) this.lost.abort(new Error("the caller has gone, and the lease has ended"));
        return;
      }
      try {
        await this.extend(ends);
        next = this.length / 3;
      } catch (e) {
        if (ended.aborted) return;
        // If the lease ends by our own clock before it is extended, it is lost.
        if (LOST.includes((e as Refused).code) || now() >= ends) return this.lost.abort(e);
        next = Math.min(now() - this.sent + this.length / 10, this.length);
      }
    }
  }

  /** Runs the guarded code, and records its outcome. */
  async work<T>(run: (attempt: Attempt) => T | Promise<T>): Promise<T> {
    let value: unknown;
    try {
      if (this.call.signal?.aborted) throw new NotStarted(undefined, { cause: this.call.signal.reason });
      value = await finished(await run(this.attempt));
    } catch (e) {
      throw await this.failWith(e);
    }
    return this.commit(value);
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
    this.ended.abort(ENDED);
    try {
      await this.cluster.conclude("commit", "committed", this.outcome({}), json, this.warn);
      return first;
    } catch (e) {
      throw this.unrecorded(e, value);
    }
  }

  async fail(error: Failed, prepared?: Pick<Result, "json">): Promise<OncedError> {
    if (this.attempt.redrives && !error.allAttempts) return this.doubt(error); // an earlier attempt may have succeeded
    this.ended.abort(ENDED);
    // Nodes that give no effectId do not know allAttempts.
    const body = this.outcome({ errorCode: error.code, allAttempts: (error.allAttempts && Boolean(this.attempt.redriveUntil)) || undefined });
    try {
      if (error.response === undefined && !prepared) await this.cluster.settle("fail", "failed", body);
      else await this.cluster.conclude("fail", "failed", body, (prepared ?? resultOf(error.response, this.warn)).json, this.warn);
      return this.told(error);
    } catch (e) {
      return this.unrecorded(e, undefined, error);
    }
  }

  async release(error: NotStarted): Promise<OncedError> {
    if (this.attempt.redrives) return this.doubt(error); // an earlier attempt may have run
    this.ended.abort(ENDED);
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
    this.ended.abort(ENDED);
    const timeout = ["TimeoutError", "AbortError"].includes((cause as Error)?.name);
    const said = new AbortController();
    this.cluster.start(this.cluster.settle("doubt", "doubted", this.body({
      reason: `the run ${timeout ? "timed out" : "failed"} and does not know whether it took effect`,
    })).finally(() => said.abort()));
    await sleep(DOUBT_PATIENCE, said.signal);
    const { key, token, redriveUntil } = this.attempt;
    const next = redriveUntil ? `a retry can settle it until ${redriveUntil}` : "nobody runs it again: find out, then onced resolve";
    return new Uncertain(`${key}: nobody knows whether it was done, and ${next}`, key, token, { cause, redriveUntil });
  }

  private outcome(members: Record<string, unknown>): Record<string, unknown> {
    const { ttl } = this.attempt;
    try {
      if (Number.isNaN(ttl)) throw new TypeError("NaN is no duration");
      if (ttl !== undefined) return this.body({ ...members, ttl: written(Math.min(Math.max(ms(ttl), 1), LONGEST_TTL)) });
    } catch (e) {
      this.warn(`the outcome is replayed for the usual time, because its ttl is malformed: ${messageOf(e)}`, "ttl");
    }
    return this.body(members);
  }

  private unrecorded(why: unknown, value: unknown, cause: unknown = why): Unrecorded {
    if (!LOST.includes((why as Refused).code)) {
      this.cluster.start(this.cluster.settle("doubt", "doubted", this.body({ reason: "its holder knows the outcome and could not record it" })));
    }
    const { key, token } = this.attempt;
    const message = `${key}: the work ended, and the cluster does not know how (${(why as Error).message}): say so again with the token of this error`;
    return new Unrecorded(message, key, token, value, { cause });
  }

  private told(error: OncedError): OncedError {
    return Object.assign(error, { key: this.attempt.key });
  }
}
