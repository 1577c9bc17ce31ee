"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Hold = void 0;
exports.warnRedacted = warnRedacted;
exports.replay = replay;
const backlog_js_1 = require("./backlog.js");
const duration_js_1 = require("./duration.js");
const effectid_js_1 = require("./effectid.js");
const errors_js_1 = require("./errors.js");
const jsontext_js_1 = require("./jsontext.js");
const naming_js_1 = require("./naming.js");
const platform_js_1 = require("./platform.js");
const result_js_1 = require("./result.js");
const tags_js_1 = require("./tags.js");
const warnings_js_1 = require("./warnings.js");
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
const describeRedaction = ({ redacted, namespace }) => `its record has "[REDACTED]" at ${JSON.stringify(redacted)}. Return only the fields that you need, or store secrets: onced ns set ${namespace} --redact=false`;
function warnRedacted(record, warn) {
    if (!record.redacted?.length)
        return;
    warn(`a retry gets ${record.status === "failed" ? "this failure without its secrets" : "NotReplayable"}, because ${describeRedaction(record)}`);
}
/** Returns the value of a settled record, or throws its failure. */
function replay(record, warn) {
    const told = (error) => Object.assign(error, { key: record.key }), { key, redacted } = record;
    if (record.status === "failed") {
        warnRedacted(record, warn);
        throw told(Object.assign(new errors_js_1.Failed(record.errorCode, (0, tags_js_1.untag)(record.response)), { replayed: true }));
    }
    if (record.responseOmitted || !("response" in record))
        throw told(new errors_js_1.NotReplayable(`${key}: it was done before, and what it gave was not kept`));
    const stored = (0, tags_js_1.untag)(record.response);
    if (redacted?.length)
        throw told(new errors_js_1.NotReplayable(`${key}: it was done before, but ${describeRedaction(record)}`, { stored, redacted }));
    return stored;
}
const responseOf = (json) => (json === undefined ? "omitted" : json instanceof jsontext_js_1.Verbatim ? json : new jsontext_js_1.Verbatim(JSON.stringify(json)));
/** A claimed key. It renews the lease until the outcome is known. */
class Hold {
    /** All attempts share it. An accessor of their own would keep each response alive until V8's next full collection. */
    static { this.signal = {
        configurable: true,
        enumerable: true,
        get() { return this[HOLD].replaced ?? this[HOLD].controller().signal; },
        set(other) { this[HOLD].replaced = other; },
    }; }
    constructor(cluster, granted, call = {}) {
        this.cluster = cluster;
        this.granted = granted;
        this.call = call;
        /** The work has ended. */
        this.ended = false;
        /** For its doubt: the request may have come from anybody. */
        this.unbindsIfNotApplied = false;
        this.renewUntil = Infinity;
        const { record, token, attempt, previousAttempt, leaseRemainingMs, effectId, redriveUntil, redrives = 0 } = granted.body;
        this.length = leaseRemainingMs;
        this.sent = granted.sent;
        this.generation = cluster.nodes.generation;
        const fields = Object.defineProperty({ key: record.key, token, number: attempt, previous: previousAttempt }, HOLD, { value: this });
        const own = Object.defineProperty(fields, "signal", Hold.signal);
        this.warn = cluster.warnAbout(call.operation);
        this.attempt = effectId ? Object.assign(own, { effectId, redriveUntil, redrives }) : (0, effectid_js_1.warningOfMissingId)(own, this.warn);
    }
    controller() {
        if (this.lost)
            return this.lost;
        const lost = (this.lost = new AbortController()), { signal } = this.call;
        if (signal?.aborted)
            lost.abort(signal.reason);
        else if (signal && !this.ended)
            this.unwatch = (0, platform_js_1.onAbort)(signal, () => lost.abort(signal.reason));
        return lost;
    }
    /** Says that the work has ended. */
    end() {
        this.ended = true;
        this.unwatch?.();
        this.stopRenewing();
    }
    stopRenewing() {
        if (this.renewal === undefined)
            return;
        clearTimeout(this.renewal);
        this.renewal = undefined;
        this.cluster.background.end();
    }
    /** Returns a Hold that settles the same attempt with the time limits of another cluster. */
    through(cluster) {
        const hold = new Hold(cluster, this.granted);
        hold.attempt.ttl = this.attempt.ttl;
        hold.generation = this.generation;
        return hold;
    }
    /** Stops renewing after one more lease. An outcome can still be recorded later. */
    abandon() {
        this.renewUntil = Math.min(this.renewUntil, (0, platform_js_1.now)() + this.length);
    }
    body(members) {
        return Object.assign({ key: this.attempt.key, token: this.attempt.token }, members);
    }
    /** Starts renewing if the work may start now, and reports whether it may. */
    beginAtOnce() {
        if (this.call.signal?.aborted || !((0, platform_js_1.now)() - this.sent < 0.8 * this.length))
            return false;
        this.cluster.background.begin();
        this.renewAt(this.sent + this.length / 3);
        return true;
    }
    /** Makes sure that the work starts in the first 80 % of the lease. Otherwise it releases the key, or calls `giveBack` if it cannot for now. */
    async begin(giveBack) {
        let why;
        try {
            for (let tries = 0; tries < 3 && !this.call.signal?.aborted; tries++) {
                if (this.beginAtOnce())
                    return;
                await this.extend((0, platform_js_1.now)() + this.cluster.budget);
            }
            why = this.call.signal?.aborted ? this.call.signal.reason : new Error(`a lease of ${this.length} ms ends before the responses arrive: ask for a longer lease`);
        }
        catch (e) {
            why = e;
        }
        this.end();
        if (this.attempt.redrives)
            throw await this.doubt(why);
        try {
            await this.cluster.settle("release", "released", this.body({ reason: "nothing ran" }));
        }
        catch (e) {
            if (this.takenOver(e))
                throw await this.doubt(why);
            if ((0, backlog_js_1.isTemporary)(e))
                giveBack?.();
        }
        throw this.told(new errors_js_1.NotStarted("nothing was started, and the key was given back", { cause: why }));
    }
    async extend(deadline) {
        const body = this.body(this.call.lease === undefined ? {} : { lease: (0, duration_js_1.written)(this.call.lease) });
        const answer = await this.cluster.settle("extend", "extended", body, deadline);
        if (!(answer.body.leaseRemainingMs >= 0))
            throw (0, errors_js_1.refused)("idempotency_unavailable", "the response has no lease");
        [this.length, this.sent] = [answer.body.leaseRemainingMs, answer.sent];
    }
    renewAt(moment) {
        this.renewal = setTimeout(() => this.cluster.background.start(this.renew()), Math.max(0, Math.ceil(moment - (0, platform_js_1.now)())));
    }
    /**
     * Extends the lease, and retries until it ends. A renewal after that, as in a process that was
     * paused, gets one real try: the cluster grants it unless the key has gone to somebody else.
     */
    async renew() {
        const ends = this.sent + this.length, late = (0, platform_js_1.now)() >= ends;
        if ((0, platform_js_1.now)() >= this.renewUntil)
            return late ? this.lose(new Error("the caller has gone, and the lease has ended")) : this.renewAt(ends);
        // Unless the grant rules it out, another attempt may be running by now.
        if (late && !this.granted.body.exclusive)
            this.controller().abort((0, errors_js_1.refused)("idempotency_unavailable", "the lease ended before it could be renewed"));
        try {
            await this.extend(late ? (0, platform_js_1.now)() + LATE_RENEWAL : ends);
            if (!this.ended)
                this.renewAt(this.sent + this.length / 3);
        }
        catch (e) {
            if (this.ended)
                return;
            if (late || LOST.includes(e.code))
                this.lose(e);
            else
                this.renewAt(Math.min((0, platform_js_1.now)() + this.length / 10, ends));
        }
    }
    lose(why) {
        this.stopRenewing();
        this.controller().abort(why);
    }
    /** Runs the guarded code, and records its outcome. */
    async work(run) {
        let value;
        try {
            if (this.call.signal?.aborted)
                throw new errors_js_1.NotStarted(undefined, { cause: this.call.signal.reason });
            value = await run(this.attempt);
            if (typeof value === "object")
                value = await (0, result_js_1.finished)(value);
        }
        catch (e) {
            throw await this.failWith(e);
        }
        return await this.commit(value);
    }
    /** Records the outcome that the error stands for, and returns the error to throw. */
    async failWith(error) {
        if (!(0, errors_js_1.isVerdict)(error))
            return this.doubt(error);
        return error instanceof errors_js_1.NotStarted ? this.release(error) : this.fail(error);
    }
    /** Records that the work was successful, and returns the value for the first caller. */
    commit(value) {
        return this.record((0, result_js_1.resultOf)(value, this.warn), value);
    }
    /** Commits a result that is prepared already. */
    async record({ json, first }, value = first) {
        this.end();
        try {
            await this.conclude("commit", this.outcome({}), responseOf(json));
            return first;
        }
        catch (e) {
            throw this.unrecorded(e, value);
        }
    }
    async fail(error, prepared) {
        if (this.attempt.redrives && !error.allAttempts)
            return this.doubt(error); // an earlier attempt may have succeeded
        this.end();
        // Without an effectId the cluster may be below feature level 3, and refuse allAttempts.
        const body = this.outcome({ errorCode: error.code, allAttempts: (error.allAttempts && Boolean(this.attempt.redriveUntil)) || undefined });
        try {
            await this.conclude("fail", body, error.response === undefined && !prepared ? undefined : responseOf((prepared ?? (0, result_js_1.resultOf)(error.response, this.warn)).json));
            return this.told(error);
        }
        catch (e) {
            return this.unrecorded(e, undefined, error);
        }
    }
    conclude(op, body, response) {
        return this.cluster.conclude({ op, body, response, generation: this.generation, warn: this.warn });
    }
    async release(error) {
        if (this.attempt.redrives)
            return this.doubt(error); // an earlier attempt may have run
        this.end();
        try {
            await this.cluster.settle("release", "released", this.body({ reason: "not started", unbound: error.unbound || undefined }));
        }
        catch (e) {
            if (this.takenOver(e))
                return this.doubt(error);
            // The caller no longer holds the key, which is what a release is for.
            if (!["idempotency_stale_token", "idempotency_not_found"].includes(e.code))
                return this.unrecorded(e, undefined, error);
        }
        return this.told(error);
    }
    /** Whether the refusal of a release means that a redrive may have run. */
    takenOver(refusal) {
        return Boolean(this.attempt.redriveUntil) && refusal.code === "idempotency_stale_token";
    }
    /**
     * Tells the cluster that the work has stopped and its outcome is not known. After a second
     * this continues in the background.
     */
    async doubt(cause) {
        this.end();
        const said = this.cluster.settle("doubt", "doubted", this.body({ reason: (0, naming_js_1.reasonOf)(cause), unbound: this.unbindsIfNotApplied || undefined }));
        this.cluster.background.start(said);
        await (0, platform_js_1.sleep)(DOUBT_PATIENCE, undefined, said);
        const { key, token, redriveUntil } = this.attempt;
        const next = redriveUntil ? `a retry can settle it until ${redriveUntil}` : "the key will not run again: check what happened, then run onced resolve";
        return new errors_js_1.Uncertain(`${key}: the outcome is unknown, and ${next}`, key, token, { cause, redriveUntil });
    }
    outcome(members) {
        const { ttl } = this.attempt;
        try {
            if (Number.isNaN(ttl))
                throw new TypeError("NaN is not a duration");
            if (ttl !== undefined)
                return this.body({ ...members, ttl: (0, duration_js_1.written)(Math.min(Math.max((0, duration_js_1.ms)(ttl), 1), LONGEST_TTL)) });
        }
        catch (e) {
            this.warn(`the outcome is replayed for the usual time, because its ttl is malformed: ${(0, warnings_js_1.messageOf)(e)}`, "ttl");
        }
        return this.body(members);
    }
    unrecorded(why, value, cause = why) {
        const lost = LOST.includes(why.code);
        if (!lost) {
            this.cluster.background.start(this.cluster.settle("doubt", "doubted", this.body({ reason: "its holder knows the outcome and could not record it" })));
        }
        const { key, token } = this.attempt;
        const again = lost ? "this attempt can no longer record it, so check the key's record" : "record it again with the token of this error";
        const next = (0, backlog_js_1.isTemporary)(why) && !(cause instanceof errors_js_1.NotStarted) ? "the client keeps trying while this process lives" : again;
        const message = `${key}: the work ended, and the cluster does not know how (${why.message}): ${next}`;
        return new errors_js_1.Unrecorded(message, key, token, value, { cause });
    }
    told(error) {
        return Object.assign(error, { key: this.attempt.key });
    }
}
exports.Hold = Hold;
