// The keys of one namespace, by the rules of docs/reference/semantics.md with the default policy.
import { canonical } from "../canonical.js";
import { Duration, ms } from "../duration.js";
import { DEFAULT_RESPONSE_BYTES } from "../responselimit.js";
import type { Warn } from "../warnings.js";
import { hasSecret } from "./secrets.js";

const DAY = 86_400_000;
const RETENTION = 7 * DAY;
const EARLIEST_KEY_CREATION = Date.UTC(2021, 0); // an earlier time is taken for random bits
const UUID7 = /^([\da-f]{8})-([\da-f]{4})-7[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/i;

/** What the namespaces of a cluster share. */
export interface Clock {
  now: number;
  lastToken: number;
}

/** The members of all calls. Each call has only some of them. */
interface CallBody {
  key: string;
  formerKeys?: string[];
  token?: string;
  attemptId?: string;
  operation?: string;
  credentialHash?: string;
  callerEpoch?: number;
  keyBornMs?: number;
  correlationId?: string;
  sentKey?: string;
  ttl?: Duration;
  lease?: Duration;
  redriveFor?: Duration;
  verdict?: "committed" | "failed" | "not_applied";
  response?: unknown;
  responseOmitted?: boolean;
  errorCode?: string;
  reason?: string;
  unbound?: boolean;
  sure?: boolean;
  allAttempts?: boolean;
  caller?: string;
  keepForever?: boolean;
}

/** Returns when a key was created, if it is a UUIDv7 or its caller says so. Otherwise it returns 0. */
function keyCreationTime(key: string, reported = 0): number {
  const uuid = UUID7.exec(key);
  const created = uuid ? parseInt(uuid[1] + uuid[2], 16) : reported;
  return created >= EARLIEST_KEY_CREATION ? created : 0;
}

const cappedLeaseMs = (requested: Duration = 30_000): number => Math.min(ms(requested), 3_600_000);

export class Refusal {
  constructor(readonly code: string, readonly members: Record<string, unknown> = {}) {}
}

const allAttemptsRequiredError = (): Refusal => new Refusal("idempotency_uncertain", { detail: "the verdict does not cover every attempt with this effectId" });

/** The state of one key. */
class KeyState {
  attempt = 0;
  spentAttemptIds: string[] = []; // attemptIds whose claim was released
  state: "pending" | "doubted" | "committed" | "failed" | "released" = "released";
  unbound = true; // the next claim may be for another request
  unbindsIfNotApplied = false; // by its doubt
  outcome: Record<string, unknown> = {};
  canonicalOutcome = ""; // with which outcomes are compared
  request = "";
  operation = "";
  credentials = "";
  digestVersion = 0;
  attemptId = "";
  token = "";
  leaseEnds = 0;
  settledAt = 0;
  ttl = 0;
  ended?: string; // how the previous attempt ended
  doubtedAt = 0; // when
  doubtReason?: string;
  sentKey?: string;
  correlationId?: string;
  effect?: { id: string; from: number; until: number; redrives: number };
  windowAtRelease = 0; // a released record stays while its effect id may be used again
  keptForever = false; // for ever

  constructor(readonly createdAt: number, readonly keyCreatedAt: number) {}

  get isSettled(): boolean {
    return this.state === "committed" || this.state === "failed";
  }

  /** When the record is due for removal. That is never while it is pending or uncertain. */
  get retainedUntil(): number {
    if (this.isSettled) return this.settledAt + this.ttl + RETENTION;
    return this.state === "released" ? Math.max(this.settledAt + this.ttl, this.windowAtRelease) : Infinity;
  }

  get redriveWindowFields(): Record<string, unknown> {
    return this.effect ? { redriveUntil: new Date(this.effect.until).toISOString(), redrives: this.effect.redrives || undefined } : {};
  }

  leaseRemaining(now: number): number {
    return Math.max(0, Math.round((this.leaseEnds - now) / 1.001));
  }

  status(now: number): string {
    if (this.isSettled && now >= this.settledAt + this.ttl) return "expired";
    if (this.state === "doubted" || (this.state === "pending" && now >= this.leaseEnds)) return "uncertain";
    return this.state;
  }
}

/** Answers the calls for one namespace. */
export class Namespace {
  private caller = "";
  private callerInUse = false;
  private expiryHorizon = 0; // a key that was created until then may have been removed
  private readonly records = new Map<string, KeyState>();

  constructor(readonly name: string, private readonly clock: Clock, private keepForever: boolean, private readonly warn: Warn) {}

  private get now(): number {
    return this.clock.now;
  }

  status(key: string): string | undefined {
    return this.records.get(key)?.status(this.now);
  }

  /** Removes the records whose time is over, or keeps them for ever. */
  sweep(): void {
    for (const [key, record] of this.records) {
      if (record.keptForever || this.now < record.retainedUntil) continue;
      if (record.isSettled && this.keepForever) {
        Object.assign(record, { keptForever: true, effect: undefined });
        continue;
      }
      this.records.delete(key);
      if (record.isSettled) this.expiryHorizon = Math.max(this.expiryHorizon, record.createdAt, record.keyCreatedAt <= this.now + DAY ? record.keyCreatedAt : 0);
    }
  }

  /** Answers one call, or throws a Refusal. `request` is the digest of a reserve's request. */
  answer(op: string | undefined, key: string | undefined, body: CallBody, request: string, digestVersion = 0): [number, Record<string, unknown>] {
    switch (op) {
      case undefined:
        return [200, this.updateAndGetPolicy(body)];
      case "reserve":
        return this.reserveKeyOrFormerKey(body, request, digestVersion);
      case "commit":
      case "fail":
        return [200, this.commitOrFail(op === "commit" ? "committed" : "failed", body)];
      case "release":
        return [200, this.releaseClaim(body, false)];
      case "abandon":
        return [200, this.abandonUnusedClaim(body)];
      case "extend":
        return [200, this.extendLease(body)];
      case "doubt":
        return [200, this.markUncertain(body)];
      case "resolve":
        return [200, this.resolveUncertainKey(body)];
      case "records":
        return [200, key === undefined ? { records: [...this.records.keys()].map((name) => this.recordToJson(name)) } : this.recordToDetailedJson(key)];
    }
    throw new Refusal("route_not_found", { detail: `oncedtest does not know ${op}` });
  }

  private updateAndGetPolicy({ caller = this.caller, keepForever = this.keepForever, ...others }: CallBody): Record<string, unknown> {
    for (const name of Object.keys(others)) this.warn(`oncedtest ignores ${name} in the policy of a namespace: test that with a real cluster, such as onced dev`);
    if (caller !== this.caller) this.callerInUse = false;
    this.caller = caller;
    this.keepForever = keepForever;
    const policy = { caller, maxResponseBytes: DEFAULT_RESPONSE_BYTES, keepForever: keepForever || undefined };
    return { name: this.name, version: 1, callerEpoch: 1, callerInUse: this.callerInUse, policy };
  }

  private reserveKeyOrFormerKey(body: CallBody, request: string, digestVersion: number): [number, Record<string, unknown>] {
    const key = [body.key, ...(body.formerKeys ?? [])].find((name) => (this.records.get(name)?.state ?? "released") !== "released") ?? body.key;
    try {
      return this.reserveKey({ ...body, key }, request, digestVersion);
    } catch (e) {
      if (e instanceof Refusal) e.members.key = key;
      throw e;
    }
  }

  private reserveKey(body: CallBody, request: string, digestVersion: number): [number, Record<string, unknown>] {
    const { key = "", attemptId = "", operation = "", credentialHash = "" } = body;
    if (!key.trim()) throw new Refusal("idempotency_key_missing");
    if (!/^[A-Za-z0-9._:-]{8,256}$/.test(key)) {
      throw new Refusal("idempotency_key_invalid", { detail: "a key has 8 to 256 letters, digits and . _ : -" });
    }
    const window = body.redriveFor === undefined ? undefined : ms(body.redriveFor);
    if (window !== undefined && (window < 1000 || window > 30 * DAY)) throw new Refusal("invalid_request", { detail: "redriveFor is not between 1s and 720h" });

    const keyCreatedAt = keyCreationTime(key, body.keyBornMs);
    if (!this.records.has(key) && keyCreatedAt > 0 && keyCreatedAt <= this.expiryHorizon) {
      throw new Refusal("idempotency_key_expired", { detail: "keys of this age have expired and cannot be run again" });
    }

    const record = this.records.get(key) ?? new KeyState(this.now, keyCreatedAt);
    this.records.set(key, record);
    const status = record.status(this.now);
    if (status === "expired") throw new Refusal("idempotency_key_expired", { verdict: record.state });
    const same = record.request === request && record.operation === operation;
    if (!same && !(status === "released" && record.unbound)) {
      throw new Refusal("idempotency_key_conflict", { detail: "the key was used for another request or operation" });
    }
    if (record.isSettled) {
      if (record.credentials !== credentialHash) throw new Refusal("idempotency_other_credentials");
      return [200, { outcome: "replayed", record: this.recordToJson(key) }];
    }

    const resumed = status !== "released" && record.attemptId === attemptId;
    if (resumed) this.checkLeaseRenewable(record);
    else if (status === "uncertain" && !record.effect && !window) throw new Refusal("idempotency_uncertain");
    if (!resumed) {
      if (record.spentAttemptIds.includes(attemptId)) throw new Refusal("idempotency_attempt_spent");
      if (status === "pending") throw new Refusal("idempotency_in_flight", { retryAfterMs: 10 }); // a client that waits tries again soon
      this.clock.lastToken = Math.max(this.clock.lastToken + 1, this.now * 1000);
      if (status === "uncertain") this.admitRedriveOrRefuse(record, window, credentialHash, body.lease);
      else record.effect = window
        ? this.newOrReusedEffectIdAndWindow(same && record.ended === "released" ? record.effect : undefined, window, body.lease)
        : undefined;
      this.callerInUse ||= Boolean(body.callerEpoch) && !this.caller;
      if (!same || record.credentials !== credentialHash) record.digestVersion = digestVersion;
      Object.assign(record, {
        attempt: record.attempt + 1, attemptId, token: String(this.clock.lastToken), state: "pending", unbound: false,
        request, operation, credentials: credentialHash, ttl: ms(body.ttl ?? DAY),
        correlationId: body.correlationId, sentKey: body.sentKey ?? (status === "uncertain" ? record.sentKey : undefined),
      });
    }

    const { token, attempt, ended } = record;
    const previousAttempt = ended && { attempt: attempt - 1, ended };
    const effect = { effectId: record.effect?.id, ...record.redriveWindowFields };
    return [201, {
      outcome: "reserved", ...effect, exclusive: !record.effect || undefined, token, attemptId, attempt, resumed, previousAttempt,
      ...this.grantOrExtendLease(record, body.lease), record: this.recordToJson(key),
    }];
  }

  /** Returns the effect of a first attempt. It keeps the id of a released one while a lease fits into its window. */
  private newOrReusedEffectIdAndWindow(released: KeyState["effect"], window: number, lease?: Duration): KeyState["effect"] {
    const until = released ? Math.min(released.until, released.from + window) : 0;
    if (released && this.now + cappedLeaseMs(lease) <= until) return { ...released, until };
    return { id: this.clock.lastToken.toString(16).padStart(32, "0"), from: this.now, until: this.now + window, redrives: 0 };
  }

  /** Prepares an uncertain record for its next attempt, or refuses that. */
  private admitRedriveOrRefuse(record: KeyState, window: number | undefined, credentials: string, lease?: Duration): void {
    const { effect } = record;
    if (!effect || !window || record.credentials !== credentials) {
      throw new Refusal("idempotency_uncertain", { detail: "both attempts need redriveFor and the same credentials" });
    }
    const until = Math.min(effect.until, effect.from + window);
    if (this.now + Math.max(cappedLeaseMs(lease), record.leaseRemaining(this.now)) > until) throw new Refusal("idempotency_uncertain", { detail: "a lease would end after the window" });
    if (record.state === "doubted" && this.now < record.doubtedAt + Math.min(1000 * 2 ** effect.redrives, 60_000)) {
      throw new Refusal("idempotency_in_flight", { detail: "a redrive waits after a doubt: advance the clock", retryAfterMs: 10 });
    }
    Object.assign(record, {
      effect: { ...effect, until, redrives: effect.redrives + 1 }, ended: "lapsed",
      spentAttemptIds: [...record.spentAttemptIds, record.attemptId].slice(-8),
    });
  }

  private checkLeaseRenewable({ state, effect }: KeyState): void {
    if (state === "doubted" || (effect?.redrives && this.now >= effect.until)) throw new Refusal("idempotency_uncertain");
  }

  private markUncertain(body: CallBody): Record<string, unknown> {
    const record = this.requireUnsettledRecord(body, true);
    if (record.state !== "doubted") Object.assign(record, { state: "doubted", doubtedAt: this.now, doubtReason: body.reason, unbindsIfNotApplied: Boolean(body.unbound) });
    return { outcome: "doubted", record: this.recordToJson(body.key) };
  }

  private grantOrExtendLease(record: KeyState, requested?: Duration): Record<string, unknown> {
    const maxLease = record.effect?.redrives ? record.effect.until - this.now : Infinity;
    record.leaseEnds = Math.max(record.leaseEnds, this.now + 1.001 * Math.min(cappedLeaseMs(requested), maxLease));
    const left = Math.min(record.leaseRemaining(this.now), maxLease);
    return { leaseRemaining: `${left}ms`, leaseRemainingMs: left };
  }

  /** Returns the record that the token belongs to. */
  private recordForFencingToken(body: CallBody): KeyState {
    if (!body.token) throw new Refusal("idempotency_token_missing");
    const record = this.records.get(body.key);
    if (!record?.attempt) throw new Refusal("idempotency_not_found");
    if (record.token !== body.token) throw new Refusal("idempotency_stale_token", { detail: "another attempt holds the key" });
    return record;
  }

  private commitOrFail(state: "committed" | "failed", body: CallBody): Record<string, unknown> {
    const record = this.recordForFencingToken(body), { response, errorCode, responseOmitted } = body;
    const canonicalOutcome = canonical([state, { response, errorCode, responseOmitted }]);
    const large = new TextEncoder().encode(JSON.stringify(response) ?? "").length > DEFAULT_RESPONSE_BYTES;
    if (record.isSettled) {
      if (record.canonicalOutcome !== canonicalOutcome) throw new Refusal("idempotency_already_settled", { record: this.recordToJson(body.key) });
    } else {
      if (state === "failed" && record.effect?.redrives && !body.allAttempts) throw allAttemptsRequiredError();
      const outcome = large ? { errorCode, responseOmitted: true } : { response, errorCode, responseOmitted };
      Object.assign(record, { state, outcome, canonicalOutcome, settledAt: this.now, ttl: ms(body.ttl ?? record.ttl) });
      if (!large && hasSecret(response)) {
        this.warn(`oncedtest does not redact the result of ${JSON.stringify(record.operation)}, but a real cluster removes its secrets, and a retry `
          + `then gets ${state === "failed" ? "the failure without them" : "NotReplayable"}, unless the namespace has --redact false`);
      }
    }
    return { outcome: state, record: this.recordToJson(body.key) };
  }

  private requireUnsettledRecord(body: CallBody, mustBeHeld = false): KeyState {
    const record = this.recordForFencingToken(body);
    if (record.isSettled) throw new Refusal("idempotency_already_settled", { record: this.recordToJson(body.key) });
    if (mustBeHeld && record.state === "released") throw new Refusal("idempotency_stale_token");
    return record;
  }

  private releaseClaim(body: CallBody, resolved: boolean): Record<string, unknown> {
    const record = this.requireUnsettledRecord(body);
    if (record.state !== "released") {
      if (resolved ? record.effect && !body.allAttempts : record.effect?.redrives) throw allAttemptsRequiredError();
      Object.assign(record, {
        state: "released", ended: "released", unbound: Boolean(body.unbound), leaseEnds: 0,
        spentAttemptIds: [...record.spentAttemptIds, record.attemptId].slice(-8),
      });
      record.settledAt = this.now;
      record.windowAtRelease = resolved ? 0 : record.effect?.until ?? 0;
    }
    return { outcome: "released", record: this.recordToJson(body.key) };
  }

  private abandonUnusedClaim({ key: ownKey, formerKeys = [], attemptId }: CallBody): Record<string, unknown> {
    if (!attemptId) throw new Refusal("invalid_request", { detail: "attemptId is missing" });
    const key = [ownKey, ...formerKeys].find((name) => this.records.get(name)?.attemptId === attemptId) ?? ownKey, record = this.records.get(key);
    if (!record || record.attemptId !== attemptId || record.isSettled) return { outcome: "unclaimed" };
    const own = { key, token: record.token, reason: "a redrive did not start; an earlier attempt may have taken effect" };
    return record.state === "doubted" || (record.state === "pending" && record.effect?.redrives) ? this.markUncertain(own) : this.releaseClaim(own, false);
  }

  private extendLease(body: CallBody): Record<string, unknown> {
    const record = this.requireUnsettledRecord(body, true);
    this.checkLeaseRenewable(record);
    return { outcome: "extended", ...this.grantOrExtendLease(record, body.lease), record: this.recordToJson(body.key) };
  }

  private resolveUncertainKey(body: CallBody): Record<string, unknown> {
    const record = this.recordForFencingToken(body), { verdict } = body;
    if (!verdict) throw new Refusal("invalid_request", { detail: "verdict is missing" });
    const underWay = record.state === "doubted" && verdict === "not_applied" && !body.sure && this.now < record.leaseEnds;
    if (underWay || record.status(this.now) === "pending") throw new Refusal("idempotency_in_flight", { retryAfterMs: 10 });
    if (verdict === "not_applied") {
      const handsOnEffect = record.state === "released" && record.ended === "released" && record.effect;
      if (handsOnEffect && body.unbound && !record.unbound && !body.allAttempts) throw allAttemptsRequiredError();
      const dropsEffect = handsOnEffect && body.allAttempts;
      const ended = record.state === "released" && !dropsEffect ? record.ended : verdict;
      if (dropsEffect) record.effect = undefined;
      const unbinds = Boolean(body.unbound) || (record.state === "doubted" && record.unbindsIfNotApplied);
      this.releaseClaim(body, true);
      record.ended = ended;
      record.unbound ||= unbinds;
    } else if (record.state !== verdict || "response" in body || "errorCode" in body) {
      this.commitOrFail(verdict, body);
    }
    return { outcome: "resolved", record: this.recordToJson(body.key) };
  }

  private recordToDetailedJson(key: string): Record<string, unknown> {
    const record = this.records.get(key);
    if (!record?.attempt) throw new Refusal("idempotency_not_found");
    const shown = this.recordToJson(key), token = shown.status === "uncertain" ? record.token : undefined;
    const effect = token ? record.effect : undefined, redrivable = (effect && this.now + record.leaseRemaining(this.now) < effect.until) || undefined;
    const isClaimed = record.state === "pending" || record.state === "doubted", sentKey = isClaimed ? record.sentKey : undefined;
    const unbound = (record.state === "released" ? record.unbound : record.state === "doubted" && record.unbindsIfNotApplied) || undefined;
    const claim = { unbound, leaseExpiresAt: isClaimed ? new Date(record.leaseEnds).toISOString() : undefined };
    const names = { sentKey, correlationId: record.correlationId, doubtReason: record.state === "doubted" ? record.doubtReason : undefined };
    const digests = { requestHash: record.request, digestVersion: record.digestVersion || undefined };
    return { ...shown, ...names, ...digests, ...claim, version: 1, token, effectId: effect?.id, redrivable, doubtedAt: record.state === "doubted" ? "some time ago" : undefined };
  }

  private recordToJson(key: string): Record<string, unknown> {
    const record = this.records.get(key)!, status = record.status(this.now);
    const { response, errorCode, responseOmitted } = record.outcome;
    const shown = { key, status, operation: record.operation, attempt: record.attempt, errorCode, ...record.redriveWindowFields };
    return status === "expired" ? shown : { ...shown, response, responseOmitted };
  }
}
