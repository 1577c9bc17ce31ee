"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Hold = void 0;
exports.warnRedacted = warnRedacted;
exports.warnRounded = warnRounded;
exports.replay = replay;
const duration_js_1 = require("./duration.js");
const errors_js_1 = require("./errors.js");
const jsontext_js_1 = require("./jsontext.js");
const platform_js_1 = require("./platform.js");
const result_js_1 = require("./result.js");
const tags_js_1 = require("./tags.js");
const warnings_js_1 = require("./warnings.js");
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
function warnRedacted({ redacted, namespace }, warn) {
    if (!Array.isArray(redacted) || !redacted.length)
        return;
    warn(`a retry gets "[REDACTED]" at ${JSON.stringify(redacted)} of the result. To store secrets: onced ns set ${namespace} --redact=false`);
}
function warnRounded(json, warn) {
    if (/\d{16}/.test(json) && (0, jsontext_js_1.numbersOf)(json).some((n) => /^-?\d{16,}$/.test(n) && String(Number(n)) !== n)) {
        warn("the recorded result has an integer that JavaScript rounds: record it as a string");
    }
}
/** Returns the value of a settled record, or throws its failure. */
function replay(record, warn) {
    warnRedacted(record, warn);
    const told = (error) => Object.assign(error, { key: record.key });
    if (record.status === "failed")
        throw told(Object.assign(new errors_js_1.Failed(record.errorCode, (0, tags_js_1.untag)(record.response)), { replayed: true }));
    if (record.responseOmitted || !("response" in record))
        throw told(new errors_js_1.NotReplayable(`${record.key}: it was done before, and what it gave was not kept`));
    return (0, tags_js_1.untag)(record.response);
}
/** A claimed key. It renews the lease until the outcome is known. */
class Hold {
    constructor(cluster, granted, call = {}) {
        this.cluster = cluster;
        this.granted = granted;
        this.call = call;
        this.lost = new AbortController();
        this.ended = new AbortController();
        this.renewUntil = Infinity;
        const { record, token, attempt, previousAttempt, leaseRemainingMs, effectId, redriveUntil, redrives = 0 } = granted.body;
        [this.length, this.sent] = [leaseRemainingMs, granted.sent];
        call.signal?.addEventListener("abort", () => this.lost.abort(call.signal?.reason), { signal: this.ended.signal });
        this.attempt = { key: record.key, token, number: attempt, previous: previousAttempt, signal: this.lost.signal };
        if (effectId)
            Object.assign(this.attempt, { effectId, redriveUntil, redrives });
        this.warn = cluster.warnAbout(call.operation);
    }
    /** Returns a Hold that settles the same attempt with the time limits of another cluster. */
    through(cluster) {
        const hold = new Hold(cluster, this.granted);
        hold.attempt.ttl = this.attempt.ttl;
        return hold;
    }
    /** Stops renewing after one more lease. An outcome can still be recorded later. */
    abandon() {
        this.renewUntil = Math.min(this.renewUntil, (0, platform_js_1.now)() + this.length);
    }
    body(members) {
        return { key: this.attempt.key, token: this.attempt.token, ...members };
    }
    /** Makes sure that the work starts in the first 80 % of the lease. */
    async begin() {
        let why = new Error(`a lease of ${this.length} ms ends before the answers arrive: ask for a longer lease`);
        try {
            for (let tries = 0; tries < 3 && !this.call.signal?.aborted; tries++) {
                if ((0, platform_js_1.now)() - this.sent < 0.8 * this.length)
                    return this.cluster.start(this.renew());
                await this.extend((0, platform_js_1.now)() + this.cluster.budget);
            }
            if (this.call.signal?.aborted)
                why = this.call.signal.reason;
        }
        catch (e) {
            why = e;
        }
        this.ended.abort(ENDED);
        if (this.attempt.redrives)
            throw await this.doubt(why);
        try {
            await this.cluster.settle("release", "released", this.body({ reason: "nothing ran" }));
        }
        catch (e) {
            if (this.takenOver(e))
                throw await this.doubt(why);
        }
        throw this.told(new errors_js_1.NotStarted("nothing was started, and the key was given back", { cause: why }));
    }
    async extend(deadline) {
        const body = this.body(this.call.lease === undefined ? {} : { lease: (0, duration_js_1.written)(this.call.lease) });
        const answer = await this.cluster.settle("extend", "extended", body, deadline);
        if (!(answer.body.leaseRemainingMs >= 0))
            throw (0, errors_js_1.refused)("idempotency_unavailable", "an answer without a lease");
        [this.length, this.sent] = [answer.body.leaseRemainingMs, answer.sent];
    }
    /** Extends the lease after a third of it, and retries if necessary. */
    async renew() {
        const ended = this.ended.signal;
        for (let next = this.length / 3;;) {
            await (0, platform_js_1.sleep)(this.sent + next - (0, platform_js_1.now)(), ended);
            if (ended.aborted)
                return;
            const ends = this.sent + this.length;
            if ((0, platform_js_1.now)() >= this.renewUntil) {
                await (0, platform_js_1.sleep)(ends - (0, platform_js_1.now)(), ended);
                if (!ended.aborted)
                    this.lost.abort(new Error("the caller has gone, and the lease has ended"));
                return;
            }
            try {
                await this.extend(ends);
                next = this.length / 3;
            }
            catch (e) {
                if (ended.aborted)
                    return;
                // If the lease ends by our own clock before it is extended, it is lost.
                if (LOST.includes(e.code) || (0, platform_js_1.now)() >= ends)
                    return this.lost.abort(e);
                next = Math.min((0, platform_js_1.now)() - this.sent + this.length / 10, this.length);
            }
        }
    }
    /** Runs the guarded code, and records its outcome. */
    async work(run) {
        let value;
        try {
            if (this.call.signal?.aborted)
                throw new errors_js_1.NotStarted(undefined, { cause: this.call.signal.reason });
            value = await (0, result_js_1.finished)(await run(this.attempt));
        }
        catch (e) {
            throw await this.failWith(e);
        }
        return this.commit(value);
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
        this.ended.abort(ENDED);
        try {
            await this.cluster.conclude("commit", "committed", this.outcome({}), json, this.warn);
            return first;
        }
        catch (e) {
            throw this.unrecorded(e, value);
        }
    }
    async fail(error, prepared) {
        if (this.attempt.redrives && !error.allAttempts)
            return this.doubt(error); // an earlier attempt may have succeeded
        this.ended.abort(ENDED);
        // Nodes that give no effectId do not know allAttempts.
        const body = this.outcome({ errorCode: error.code, allAttempts: (error.allAttempts && Boolean(this.attempt.redriveUntil)) || undefined });
        try {
            if (error.response === undefined && !prepared)
                await this.cluster.settle("fail", "failed", body);
            else
                await this.cluster.conclude("fail", "failed", body, (prepared ?? (0, result_js_1.resultOf)(error.response, this.warn)).json, this.warn);
            return this.told(error);
        }
        catch (e) {
            return this.unrecorded(e, undefined, error);
        }
    }
    async release(error) {
        if (this.attempt.redrives)
            return this.doubt(error); // an earlier attempt may have run
        this.ended.abort(ENDED);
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
        this.ended.abort(ENDED);
        const timeout = ["TimeoutError", "AbortError"].includes(cause?.name);
        const said = new AbortController();
        this.cluster.start(this.cluster.settle("doubt", "doubted", this.body({
            reason: `the run ${timeout ? "timed out" : "failed"} and does not know whether it took effect`,
        })).finally(() => said.abort()));
        await (0, platform_js_1.sleep)(DOUBT_PATIENCE, said.signal);
        const { key, token, redriveUntil } = this.attempt;
        const next = redriveUntil ? `a retry can settle it until ${redriveUntil}` : "nobody runs it again: find out, then onced resolve";
        return new errors_js_1.Uncertain(`${key}: nobody knows whether it was done, and ${next}`, key, token, { cause, redriveUntil });
    }
    outcome(members) {
        const { ttl } = this.attempt;
        try {
            if (Number.isNaN(ttl))
                throw new TypeError("NaN is no duration");
            if (ttl !== undefined)
                return this.body({ ...members, ttl: (0, duration_js_1.written)(Math.min(Math.max((0, duration_js_1.ms)(ttl), 1), LONGEST_TTL)) });
        }
        catch (e) {
            this.warn(`the outcome is replayed for the usual time, because its ttl is malformed: ${(0, warnings_js_1.messageOf)(e)}`, "ttl");
        }
        return this.body(members);
    }
    unrecorded(why, value, cause = why) {
        if (!LOST.includes(why.code)) {
            this.cluster.start(this.cluster.settle("doubt", "doubted", this.body({ reason: "its holder knows the outcome and could not record it" })));
        }
        const { key, token } = this.attempt;
        const message = `${key}: the work ended, and the cluster does not know how (${why.message}): say so again with the token of this error`;
        return new errors_js_1.Unrecorded(message, key, token, value, { cause });
    }
    told(error) {
        return Object.assign(error, { key: this.attempt.key });
    }
}
exports.Hold = Hold;
