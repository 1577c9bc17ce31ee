// The keys of one namespace, by the rules of docs/reference/semantics.md with the default policy.
import { canonical } from "../canonical.js";
import { ms } from "../duration.js";
import { hasSecret } from "./secrets.js";
const DAY = 86_400_000;
const RETENTION = 7 * DAY;
const UUID7 = /^([\da-f]{8})-([\da-f]{4})-7[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/i;
/** Returns when a key was created, if it is a UUIDv7 or its caller says so. Otherwise it returns 0. */
function birthOf(key, told = 0) {
    const uuid = UUID7.exec(key);
    return uuid ? parseInt(uuid[1] + uuid[2], 16) : told;
}
const leaseOf = (asked = 30_000) => Math.min(ms(asked), 3_600_000);
export class Refusal {
    constructor(code, members = {}) {
        this.code = code;
        this.members = members;
    }
}
const notAllAttempts = () => new Refusal("idempotency_uncertain", { detail: "the verdict does not cover every attempt with this effectId" });
/** The state of one key. */
class Rec {
    constructor(created, born) {
        this.created = created;
        this.born = born;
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
        this.windowAtRelease = 0; // a released record stays while its effect id may be used again
        this.kept = false; // for ever
    }
    get isSettled() {
        return this.state === "committed" || this.state === "failed";
    }
    /** When the record is due for removal. That is never while it is pending or uncertain. */
    get retainedUntil() {
        if (this.isSettled)
            return this.settled + this.ttl + RETENTION;
        return this.state === "released" ? Math.max(this.settled + this.ttl, this.windowAtRelease) : Infinity;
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
/** Answers the calls for one namespace. */
export class Namespace {
    constructor(name, clock, keepForever, warn) {
        this.name = name;
        this.clock = clock;
        this.keepForever = keepForever;
        this.warn = warn;
        this.caller = "";
        this.callerInUse = false;
        this.horizon = 0; // a key that was created until then may have been removed
        this.records = new Map();
    }
    get now() {
        return this.clock.now;
    }
    status(key) {
        return this.records.get(key)?.status(this.now);
    }
    /** Removes the records whose time is over, or keeps them for ever. */
    sweep() {
        for (const [key, record] of this.records) {
            if (record.kept || this.now < record.retainedUntil)
                continue;
            if (record.isSettled && this.keepForever) {
                Object.assign(record, { kept: true, effect: undefined });
                continue;
            }
            this.records.delete(key);
            if (record.isSettled)
                this.horizon = Math.max(this.horizon, record.created, record.born <= this.now + DAY ? record.born : 0);
        }
    }
    /** Answers one call, or throws a Refusal. `request` is the digest of a reserve's request. */
    answer(op, key, body, request) {
        switch (op) {
            case undefined:
                return [200, this.policy(body)];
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
    policy({ caller = this.caller, keepForever = this.keepForever, ...others }) {
        for (const name of Object.keys(others))
            this.warn(`oncedtest ignores ${name} in the policy of a namespace: test that with a real cluster, such as onced dev`);
        if (caller !== this.caller)
            this.callerInUse = false;
        this.caller = caller;
        this.keepForever = keepForever;
        const policy = { caller, maxResponseBytes: 1 << 16, keepForever: keepForever || undefined };
        return { name: this.name, version: 1, callerEpoch: 1, callerInUse: this.callerInUse, policy };
    }
    reserve(body, request) {
        const { key = "", attemptId = "", operation = "", credentialHash = "" } = body;
        if (!key.trim())
            throw new Refusal("idempotency_key_missing");
        if (!/^[A-Za-z0-9._:-]{8,256}$/.test(key)) {
            throw new Refusal("idempotency_key_invalid", { detail: "a key has 8 to 256 letters, digits and . _ : -" });
        }
        const window = body.redriveFor === undefined ? undefined : ms(body.redriveFor);
        if (window !== undefined && (window < 1000 || window > 30 * DAY))
            throw new Refusal("invalid_request", { detail: "redriveFor is not between 1s and 720h" });
        const born = birthOf(key, body.keyBornMs);
        if (!this.records.has(key) && born > 0 && born <= this.horizon) {
            throw new Refusal("idempotency_key_expired", { detail: "keys of this age have expired and cannot be run again" });
        }
        const record = this.records.get(key) ?? new Rec(this.now, born);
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
            this.clock.lastToken = Math.max(this.clock.lastToken + 1, this.now * 1000);
            if (status === "uncertain")
                this.redrive(record, window, credentialHash, body.lease);
            else
                record.effect = window ? this.effectOf(same && record.ended === "released" ? record.effect : undefined, window, body.lease) : undefined;
            this.callerInUse ||= Boolean(body.callerEpoch) && !this.caller;
            Object.assign(record, {
                attempt: record.attempt + 1, attemptId, token: String(this.clock.lastToken), state: "pending", unbound: false,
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
        return { id: this.clock.lastToken.toString(16).padStart(32, "0"), from: this.now, until: this.now + window, redrives: 0 };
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
            if (!large && hasSecret(response)) {
                this.warn(`oncedtest does not redact the result of ${JSON.stringify(record.operation)}, but in a real cluster a retry gets "[REDACTED]" in place of its secrets, `
                    + "unless the namespace has --redact false");
            }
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
            record.settled = this.now;
            record.windowAtRelease = resolved ? 0 : record.effect?.until ?? 0;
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
        if (!verdict)
            throw new Refusal("invalid_request", { detail: "verdict is missing" });
        const underWay = record.state === "doubted" && verdict === "not_applied" && !body.sure && this.now < record.leaseEnds;
        if (underWay || record.status(this.now) === "pending")
            throw new Refusal("idempotency_in_flight", { retryAfterMs: 10 });
        if (verdict === "not_applied") {
            const handsOnEffect = record.state === "released" && record.ended === "released" && record.effect;
            if (handsOnEffect && body.unbound && !record.unbound && !body.allAttempts)
                throw notAllAttempts();
            const dropsEffect = handsOnEffect && body.allAttempts;
            const ended = record.state === "released" && !dropsEffect ? record.ended : verdict;
            if (dropsEffect)
                record.effect = undefined;
            this.release(body, true);
            record.ended = ended;
            record.unbound ||= Boolean(body.unbound);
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
