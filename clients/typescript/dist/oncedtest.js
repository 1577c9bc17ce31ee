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
 * probes and redrives, but not `cancel` and no other policies, and it does not redact.
 */
import { canonical, digest } from "./canonical.js";
import { ms } from "./duration.js";
import { onced } from "./index.js";
const DAY = 86_400_000;
const LINEAGE = "dev"; // of every cluster in memory
const STATUS = {
    idempotency_key_missing: 400, idempotency_key_invalid: 400, idempotency_token_missing: 400, invalid_request: 400,
    idempotency_not_found: 404, route_not_found: 404, idempotency_key_expired: 410, idempotency_key_conflict: 422,
    idempotency_other_credentials: 422, idempotency_unavailable: 503,
};
const leaseOf = (asked = 30_000) => Math.min(ms(asked), 3_600_000);
class Refusal {
    constructor(code, members = {}) {
        this.code = code;
        this.members = members;
    }
}
const notAllAttempts = () => new Refusal("idempotency_uncertain", { detail: "the verdict does not cover every attempt with this effectId" });
/** The state of one key. */
class Rec {
    constructor() {
        this.attempt = 0;
        this.spent = []; // attemptIds whose claim was released
        this.state = "released";
        this.unbound = true; // the next claim may be for another request
        this.outcome = {};
        this.whole = ""; // with which outcomes are compared
        this.request = "";
        this.operation = "";
        this.credentials = "";
        this.attemptId = "";
        this.token = "";
        this.leaseEnds = 0;
        this.settled = 0;
        this.ttl = 0;
        this.doubted = 0; // when
    }
    get isSettled() {
        return this.state === "committed" || this.state === "failed";
    }
    get window() {
        return this.effect ? { redriveUntil: new Date(this.effect.until).toISOString(), redrives: this.effect.redrives || undefined } : {};
    }
    leaseLeft(now) {
        return Math.max(0, Math.round((this.leaseEnds - now) / 1.001));
    }
    status(now) {
        if (this.isSettled && now >= this.settled + this.ttl)
            return "expired";
        if (this.state === "doubted" || (this.state === "pending" && now >= this.leaseEnds))
            return "uncertain";
        return this.state;
    }
}
/** A cluster in memory. */
export class Cluster {
    constructor() {
        /** Set it to make the cluster answer every call as if it had no quorum. */
        this.down = false;
        this.now = Date.now();
        this.lastToken = 0;
        this.caller = "";
        this.callerInUse = false;
        this.records = new Map();
    }
    /** Returns a client of the cluster. */
    client(options = {}) {
        return onced("http://127.0.0.1", { ...options, discovery: options.discovery ?? false, lineage: options.lineage ?? LINEAGE, batch: false, fetch: (url, init) => this.fetch(url, init) });
    }
    /**
     * Moves the cluster's clock forward, so that leases and outcomes can expire. Clients use the
     * real clock, and keep renewing the leases of work in progress.
     */
    advance(by) {
        this.now += Math.max(0, ms(by));
    }
    /**
     * Returns pending, uncertain, committed, failed, expired or released, or undefined for a key
     * that was never used.
     */
    status(key) {
        return this.records.get(key)?.status(this.now);
    }
    /** Answers a call. It replaces fetch. */
    async fetch(url, init) {
        const [status, told] = (init.headers?.["Onced-Lineage"] ?? LINEAGE) === LINEAGE
            ? await this.answer(init.method, new URL(url).pathname, JSON.parse(init.body ?? "{}"))
            : [421, { status: 421, code: "wrong_cluster", title: "Wrong cluster", applied: "no" }];
        const headers = { "Onced-Node": "oncedtest", "Onced-Lineage": LINEAGE, "Onced-Time": new Date(this.now).toISOString() };
        return { status, headers: { get: (name) => headers[name] ?? null }, text: async () => JSON.stringify(told) };
    }
    /** Answers one call of the API. */
    async answer(_method, path, body) {
        const [, , , , op, key] = path.split("?")[0].split("/");
        const request = op === "reserve" ? body.requestHash ?? (await digest(body.request)) : "";
        try {
            if (this.down)
                throw new Refusal("idempotency_unavailable", { applied: "no" });
            switch (op) {
                case undefined:
                    if ((body.caller ?? this.caller) !== this.caller)
                        this.callerInUse = false;
                    this.caller = body.caller ?? this.caller;
                    return [200, { name: "default", version: 1, callerEpoch: 1, callerInUse: this.callerInUse, policy: { caller: this.caller, maxResponseBytes: 1 << 16 } }];
                case "reserve":
                    return this.reserve(body, request);
                case "commit":
                case "fail":
                    return [200, this.conclude(op === "commit" ? "committed" : "failed", body)];
                case "release":
                    return [200, this.release(body, false)];
                case "abandon":
                    return [200, this.abandon(body)];
                case "extend":
                    return [200, this.extend(body)];
                case "doubt":
                    return [200, this.doubt(body)];
                case "resolve":
                    return [200, this.resolve(body)];
                case "records":
                    return [200, key === undefined ? { records: [...this.records.keys()].map((name) => this.shown(name)) } : this.record(key)];
            }
            throw new Refusal("route_not_found", { detail: `oncedtest does not know ${op}` });
        }
        catch (e) {
            if (!(e instanceof Refusal))
                throw e;
            const status = STATUS[e.code] ?? 409;
            return [status, { status, code: e.code, title: e.code, ...e.members }];
        }
    }
    reserve(body, request) {
        const { key = "", attemptId, operation = "", credentialHash = "" } = body;
        if (!key.trim())
            throw new Refusal("idempotency_key_missing");
        if (!/^[A-Za-z0-9._:-]{8,256}$/.test(key)) {
            throw new Refusal("idempotency_key_invalid", { detail: "a key has 8 to 256 letters, digits and . _ : -" });
        }
        const window = body.redriveFor === undefined ? undefined : ms(body.redriveFor);
        if (window !== undefined && (window < 1000 || window > 30 * DAY))
            throw new Refusal("invalid_request", { detail: "redriveFor is not between 1s and 720h" });
        const record = this.records.get(key) ?? new Rec();
        this.records.set(key, record);
        const status = record.status(this.now);
        if (status === "expired")
            throw new Refusal("idempotency_key_expired", { verdict: record.state });
        const same = record.request === request && record.operation === operation;
        if (!same && !(status === "released" && record.unbound)) {
            throw new Refusal("idempotency_key_conflict", { detail: "the key was used for another request or operation" });
        }
        if (record.isSettled) {
            if (record.credentials !== credentialHash)
                throw new Refusal("idempotency_other_credentials");
            return [200, { outcome: "replayed", record: this.shown(key) }];
        }
        const resumed = status !== "released" && record.attemptId === attemptId;
        if (resumed)
            this.checkRenewal(record);
        else if (status === "uncertain" && !record.effect && !window)
            throw new Refusal("idempotency_uncertain");
        if (!resumed) {
            if (record.spent.includes(attemptId))
                throw new Refusal("idempotency_attempt_spent");
            if (status === "pending")
                throw new Refusal("idempotency_in_flight", { retryAfterMs: 10 }); // a client that waits tries again soon
            this.lastToken = Math.max(this.lastToken + 1, this.now * 1000);
            if (status === "uncertain")
                this.redrive(record, window, credentialHash, body.lease);
            else
                record.effect = window ? this.effectOf(same && record.ended === "released" ? record.effect : undefined, window, body.lease) : undefined;
            this.callerInUse ||= Boolean(body.callerEpoch) && !this.caller;
            Object.assign(record, {
                attempt: record.attempt + 1, attemptId, token: String(this.lastToken), state: "pending", unbound: false,
                request, operation, credentials: credentialHash, ttl: ms(body.ttl ?? DAY),
                correlationId: body.correlationId, sentKey: body.sentKey ?? (status === "uncertain" ? record.sentKey : undefined),
            });
        }
        const { token, attempt, ended } = record;
        const previousAttempt = ended && { attempt: attempt - 1, ended };
        const effect = { effectId: record.effect?.id, ...record.window };
        return [201, { outcome: "reserved", ...effect, exclusive: !record.effect || undefined, token, attemptId, attempt, resumed, previousAttempt, ...this.lease(record, body.lease), record: this.shown(key) }];
    }
    /** Returns the effect of a first attempt. It keeps the id of a released one while a lease fits into its window. */
    effectOf(released, window, lease) {
        const until = released ? Math.min(released.until, released.from + window) : 0;
        if (released && this.now + leaseOf(lease) <= until)
            return { ...released, until };
        return { id: this.lastToken.toString(16).padStart(32, "0"), from: this.now, until: this.now + window, redrives: 0 };
    }
    /** Prepares an uncertain record for its next attempt, or refuses that. */
    redrive(record, window, credentials, lease) {
        const { effect } = record;
        if (!effect || !window || record.credentials !== credentials) {
            throw new Refusal("idempotency_uncertain", { detail: "both attempts need redriveFor and the same credentials" });
        }
        const until = Math.min(effect.until, effect.from + window);
        if (this.now + Math.max(leaseOf(lease), record.leaseLeft(this.now)) > until)
            throw new Refusal("idempotency_uncertain", { detail: "a lease would end after the window" });
        if (record.state === "doubted" && this.now < record.doubted + Math.min(1000 * 2 ** effect.redrives, 60_000)) {
            throw new Refusal("idempotency_in_flight", { detail: "a redrive waits after a doubt: advance the clock", retryAfterMs: 10 });
        }
        Object.assign(record, { effect: { ...effect, until, redrives: effect.redrives + 1 }, ended: "lapsed", spent: [...record.spent, record.attemptId].slice(-8) });
    }
    checkRenewal({ state, effect }) {
        if (state === "doubted" || (effect?.redrives && this.now >= effect.until))
            throw new Refusal("idempotency_uncertain");
    }
    doubt(body) {
        const record = this.unsettled(body, true);
        if (record.state !== "doubted")
            Object.assign(record, { state: "doubted", doubted: this.now, doubtReason: body.reason });
        return { outcome: "doubted", record: this.shown(body.key) };
    }
    lease(record, asked) {
        const most = record.effect?.redrives ? record.effect.until - this.now : Infinity;
        record.leaseEnds = Math.max(record.leaseEnds, this.now + 1.001 * Math.min(leaseOf(asked), most));
        const left = Math.min(record.leaseLeft(this.now), most);
        return { leaseRemaining: `${left}ms`, leaseRemainingMs: left };
    }
    /** Returns the record that the token belongs to. */
    held(body) {
        if (!body.token)
            throw new Refusal("idempotency_token_missing");
        const record = this.records.get(body.key);
        if (!record?.attempt)
            throw new Refusal("idempotency_not_found");
        if (record.token !== body.token)
            throw new Refusal("idempotency_stale_token", { detail: "another attempt holds the key" });
        return record;
    }
    conclude(state, body) {
        const record = this.held(body), { response, errorCode, responseOmitted } = body;
        const whole = canonical([state, { response, errorCode, responseOmitted }]);
        const large = new TextEncoder().encode(JSON.stringify(response) ?? "").length > 1 << 16;
        if (record.isSettled) {
            if (record.whole !== whole)
                throw new Refusal("idempotency_already_settled", { record: this.shown(body.key) });
        }
        else {
            if (state === "failed" && record.effect?.redrives && !body.allAttempts)
                throw notAllAttempts();
            const outcome = large ? { errorCode, responseOmitted: true } : { response, errorCode, responseOmitted };
            Object.assign(record, { state, outcome, whole, settled: this.now, ttl: ms(body.ttl ?? record.ttl) });
        }
        return { outcome: state, record: this.shown(body.key) };
    }
    unsettled(body, held = false) {
        const record = this.held(body);
        if (record.isSettled)
            throw new Refusal("idempotency_already_settled", { record: this.shown(body.key) });
        if (held && record.state === "released")
            throw new Refusal("idempotency_stale_token");
        return record;
    }
    release(body, resolved) {
        const record = this.unsettled(body);
        if (record.state !== "released") {
            if (resolved ? record.effect && !body.allAttempts : record.effect?.redrives)
                throw notAllAttempts();
            Object.assign(record, { state: "released", ended: "released", unbound: Boolean(body.unbound), leaseEnds: 0, spent: [...record.spent, record.attemptId].slice(-8) });
        }
        return { outcome: "released", record: this.shown(body.key) };
    }
    abandon({ key, attemptId }) {
        if (!attemptId)
            throw new Refusal("invalid_request", { detail: "attemptId is missing" });
        const record = this.records.get(key);
        if (!record || record.attemptId !== attemptId || record.isSettled)
            return { outcome: "unclaimed" };
        const own = { key, token: record.token, reason: "a redrive did not start; an earlier attempt may have taken effect" };
        return record.state === "doubted" || (record.state === "pending" && record.effect?.redrives) ? this.doubt(own) : this.release(own, false);
    }
    extend(body) {
        const record = this.unsettled(body, true);
        this.checkRenewal(record);
        return { outcome: "extended", ...this.lease(record, body.lease), record: this.shown(body.key) };
    }
    resolve(body) {
        const record = this.held(body), { verdict } = body;
        const underWay = record.state === "doubted" && verdict === "not_applied" && !body.sure && this.now < record.leaseEnds;
        if (underWay || record.status(this.now) === "pending")
            throw new Refusal("idempotency_in_flight", { retryAfterMs: 10 });
        if (verdict === "not_applied") {
            const dropsEffect = record.state === "released" && record.ended === "released" && record.effect && body.allAttempts;
            const ended = record.state === "released" && !dropsEffect ? record.ended : verdict;
            if (dropsEffect)
                record.effect = undefined;
            this.release(body, true);
            record.ended = ended;
        }
        else if (record.state !== verdict || "response" in body || "errorCode" in body) {
            this.conclude(verdict, body);
        }
        return { outcome: "resolved", record: this.shown(body.key) };
    }
    record(key) {
        const record = this.records.get(key);
        if (!record?.attempt)
            throw new Refusal("idempotency_not_found");
        const shown = this.shown(key), token = shown.status === "uncertain" ? record.token : undefined;
        const effect = token ? record.effect : undefined, redrivable = (effect && this.now + record.leaseLeft(this.now) < effect.until) || undefined;
        const sentKey = record.state === "pending" || record.state === "doubted" ? record.sentKey : undefined;
        const names = { sentKey, correlationId: record.correlationId, doubtReason: record.state === "doubted" ? record.doubtReason : undefined };
        return { ...shown, ...names, requestHash: record.request, version: 1, token, effectId: effect?.id, redrivable, doubtedAt: record.state === "doubted" ? "some time ago" : undefined };
    }
    shown(key) {
        const record = this.records.get(key), status = record.status(this.now);
        const { response, errorCode, responseOmitted } = record.outcome;
        const shown = { key, status, operation: record.operation, attempt: record.attempt, errorCode, ...record.window };
        return status === "expired" ? shown : { ...shown, response, responseOmitted };
    }
}
