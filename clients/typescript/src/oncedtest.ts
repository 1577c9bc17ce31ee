/**
 * A cluster in memory, for unit tests of programs that use onced:
 *
 *     import { Cluster } from "onced/oncedtest";
 *
 *     const cluster = new Cluster();
 *     const shop = new Shop(cluster.client());
 *     await shop.pay(order);
 *     cluster.advance("25h"); // the receipt is no longer replayed
 *
 * It follows the rules of a namespace with the default policy (docs/SEMANTICS.md), without a
 * network. Only the test moves its clock. It supports the calls that clients make, including
 * probes, but not `cancel` and no other policies, and it does not redact.
 */
import { canonical, digest } from "./canonical.js";
import { Duration, ms } from "./duration.js";
import { Client, Options, onced } from "./index.js";
import { Reply } from "./platform.js";

const DAY = 86_400_000;
const STATUS: Record<string, number> = {
  idempotency_key_missing: 400, idempotency_key_invalid: 400, idempotency_token_missing: 400, invalid_request: 400,
  idempotency_not_found: 404, route_not_found: 404, idempotency_key_expired: 410, idempotency_key_conflict: 422,
  idempotency_other_credentials: 422, idempotency_unavailable: 503,
};

class Refusal {
  constructor(readonly code: string, readonly members: Record<string, unknown> = {}) {}
}

/** The state of one key. */
class Rec {
  attempt = 0;
  spent: string[] = []; // attemptIds whose claim was released
  state: "pending" | "doubted" | "committed" | "failed" | "released" = "released";
  unbound = true; // the next claim may be for another request
  outcome: Record<string, unknown> = {};
  whole = ""; // with which outcomes are compared
  request = "";
  operation = "";
  credentials = "";
  attemptId = "";
  token = "";
  leaseEnds = 0;
  settled = 0;
  ttl = 0;
  ended?: string; // how the previous attempt ended

  get isSettled(): boolean {
    return this.state === "committed" || this.state === "failed";
  }

  status(now: number): string {
    if (this.isSettled && now >= this.settled + this.ttl) return "expired";
    if (this.state === "doubted" || (this.state === "pending" && now >= this.leaseEnds)) return "uncertain";
    return this.state;
  }
}

/** A cluster in memory. */
export class Cluster {
  /** Set it to make the cluster answer every call as if it had no quorum. */
  down = false;
  private now = Date.now();
  private lastToken = 0;
  private caller = "";
  private readonly records = new Map<string, Rec>();

  /** Returns a client of the cluster. */
  client(options: Options = {}): Client {
    return onced("http://127.0.0.1", { discovery: false, ...options, fetch: (url, init) => this.fetch(url, init) });
  }

  /**
   * Moves the cluster's clock forward, so that leases and outcomes can expire. Clients use the
   * real clock, and keep renewing the leases of work in progress.
   */
  advance(by: Duration): void {
    this.now += Math.max(0, ms(by));
  }

  /**
   * Returns pending, uncertain, committed, failed, expired or released, or undefined for a key
   * that was never used.
   */
  status(key: string): string | undefined {
    return this.records.get(key)?.status(this.now);
  }

  /** Answers a call. It replaces fetch. */
  async fetch(url: string, init: { method: string; body?: string }): Promise<Reply> {
    const [status, told] = await this.answer(init.method, new URL(url).pathname, JSON.parse(init.body ?? "{}"));
    const headers: Record<string, string> = { "Onced-Node": "oncedtest", "Onced-Time": new Date(this.now).toISOString() };
    return { status, headers: { get: (name) => headers[name] ?? null }, text: async () => JSON.stringify(told) };
  }

  /** Answers one call of the API. */
  async answer(_method: string, path: string, body: any): Promise<[number, Record<string, unknown>]> {
    const [, , , , op, key] = path.split("/");
    const request = op === "reserve" ? body.requestHash ?? (await digest(body.request)) : "";
    try {
      if (this.down) throw new Refusal("idempotency_unavailable", { applied: "no" });
      switch (op) {
        case undefined:
          this.caller = body.caller ?? this.caller;
          return [200, { name: "default", version: 1, callerEpoch: 1, policy: { caller: this.caller, maxResponseBytes: 1 << 16 } }];
        case "reserve":
          return this.reserve(body, request);
        case "commit":
        case "fail":
          return [200, this.conclude(op === "commit" ? "committed" : "failed", body)];
        case "release":
          return [200, this.release(body)];
        case "extend":
          return [200, this.extend(body)];
        case "doubt":
          this.unsettled(body, true).state = "doubted";
          return [200, { outcome: "doubted", record: this.shown(body.key) }];
        case "resolve":
          return [200, this.resolve(body)];
        case "records":
          return [200, this.record(key)];
      }
      throw new Refusal("route_not_found", { detail: `oncedtest does not know ${op}` });
    } catch (e) {
      if (!(e instanceof Refusal)) throw e;
      const status = STATUS[e.code] ?? 409;
      return [status, { status, code: e.code, title: e.code, ...e.members }];
    }
  }

  private reserve(body: any, request: string): [number, Record<string, unknown>] {
    const { key = "", attemptId, operation = "", credentialHash = "" } = body;
    if (!key.trim()) throw new Refusal("idempotency_key_missing");
    if (!/^[A-Za-z0-9._:-]{8,256}$/.test(key)) {
      throw new Refusal("idempotency_key_invalid", { detail: "a key has 8 to 256 letters, digits and . _ : -" });
    }
    const record = this.records.get(key) ?? new Rec();
    this.records.set(key, record);
    const status = record.status(this.now);
    if (status === "expired") throw new Refusal("idempotency_key_expired", { verdict: record.state });
    const same = record.request === request && record.operation === operation;
    if (!same && !(status === "released" && record.unbound)) {
      throw new Refusal("idempotency_key_conflict", { detail: "the key was used for another request or operation" });
    }
    if (record.isSettled) {
      if (record.credentials !== credentialHash) throw new Refusal("idempotency_other_credentials");
      return [200, { outcome: "replayed", record: this.shown(key) }];
    }
    const resumed = status !== "released" && record.attemptId === attemptId;
    if (resumed ? record.state === "doubted" : status === "uncertain") throw new Refusal("idempotency_uncertain");
    if (!resumed) {
      if (record.spent.includes(attemptId)) throw new Refusal("idempotency_attempt_spent");
      if (status === "pending") throw new Refusal("idempotency_in_flight", { retryAfterMs: 10 }); // a client that waits tries again soon
      this.lastToken = Math.max(this.lastToken + 1, this.now * 1000);
      Object.assign(record, {
        attempt: record.attempt + 1, attemptId, token: String(this.lastToken), state: "pending", unbound: false,
        request, operation, credentials: credentialHash, ttl: ms(body.ttl ?? DAY),
      });
    }
    const { token, attempt, ended } = record;
    const previousAttempt = ended && { attempt: attempt - 1, ended };
    return [201, { outcome: "reserved", token, attemptId, attempt, resumed, previousAttempt, ...this.lease(record, body.lease), record: this.shown(key) }];
  }

  private lease(record: Rec, asked: Duration = 30_000): Record<string, unknown> {
    record.leaseEnds = Math.max(record.leaseEnds, this.now + 1.001 * Math.min(ms(asked), 3_600_000));
    const left = Math.round((record.leaseEnds - this.now) / 1.001);
    return { leaseRemaining: `${left}ms`, leaseRemainingMs: left };
  }

  /** Returns the record that the token belongs to. */
  private held(body: any): Rec {
    if (!body.token) throw new Refusal("idempotency_token_missing");
    const record = this.records.get(body.key);
    if (!record?.attempt) throw new Refusal("idempotency_not_found");
    if (record.token !== body.token) throw new Refusal("idempotency_stale_token", { detail: "another attempt holds the key" });
    return record;
  }

  private conclude(state: "committed" | "failed", body: any): Record<string, unknown> {
    const record = this.held(body), { response, errorCode, responseOmitted } = body;
    const whole = canonical([state, { response, errorCode, responseOmitted }]);
    const large = new TextEncoder().encode(JSON.stringify(response) ?? "").length > 1 << 16;
    if (record.isSettled) {
      if (record.whole !== whole) throw new Refusal("idempotency_already_settled", { record: this.shown(body.key) });
    } else {
      const outcome = large ? { errorCode, responseOmitted: true } : { response, errorCode, responseOmitted };
      Object.assign(record, { state, outcome, whole, settled: this.now, ttl: ms(body.ttl ?? record.ttl) });
    }
    return { outcome: state, record: this.shown(body.key) };
  }

  private unsettled(body: any, held = false): Rec {
    const record = this.held(body);
    if (record.isSettled) throw new Refusal("idempotency_already_settled", { record: this.shown(body.key) });
    if (held && record.state === "released") throw new Refusal("idempotency_stale_token");
    return record;
  }

  private release(body: any): Record<string, unknown> {
    const record = this.unsettled(body);
    if (record.state !== "released") {
      Object.assign(record, { state: "released", ended: "released", unbound: Boolean(body.unbound), leaseEnds: 0, spent: [...record.spent, record.attemptId].slice(-8) });
    }
    return { outcome: "released", record: this.shown(body.key) };
  }

  private extend(body: any): Record<string, unknown> {
    const record = this.unsettled(body, true);
    if (record.state === "doubted") throw new Refusal("idempotency_uncertain");
    return { outcome: "extended", ...this.lease(record, body.lease), record: this.shown(body.key) };
  }

  private resolve(body: any): Record<string, unknown> {
    const record = this.held(body), { verdict } = body;
    const underWay = record.state === "doubted" && verdict === "not_applied" && !body.sure && this.now < record.leaseEnds;
    if (underWay || record.status(this.now) === "pending") throw new Refusal("idempotency_in_flight", { retryAfterMs: 10 });
    if (verdict === "not_applied") {
      const ended = record.state === "released" ? record.ended : verdict;
      this.release(body);
      record.ended = ended;
    } else if (record.state !== verdict || "response" in body || "errorCode" in body) {
      this.conclude(verdict, body);
    }
    return { outcome: "resolved", record: this.shown(body.key) };
  }

  private record(key: string): Record<string, unknown> {
    const record = this.records.get(key);
    if (!record?.attempt) throw new Refusal("idempotency_not_found");
    const shown = this.shown(key), token = shown.status === "uncertain" ? record.token : undefined;
    return { ...shown, version: 1, token, doubtedAt: record.state === "doubted" ? "some time ago" : undefined };
  }

  private shown(key: string): Record<string, unknown> {
    const record = this.records.get(key)!, status = record.status(this.now);
    const { response, errorCode, responseOmitted } = record.outcome;
    const shown = { key, status, operation: record.operation, attempt: record.attempt, errorCode };
    return status === "expired" ? shown : { ...shown, response, responseOmitted };
  }
}
