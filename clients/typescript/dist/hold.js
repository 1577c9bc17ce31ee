import { digest } from "./canonical.js";
import { ms, written } from "./duration.js";
import { Failed, NotReplayable, NotStarted, Refused, Uncertain, Unrecorded, refused } from "./errors.js";
import { Unreadable } from "./nodes.js";
import { holder, now, randomId, sleep } from "./platform.js";
import { settler, untilKnown } from "./probe.js";
const LARGEST = 1 << 20; // bytes that a node accepts
const DOUBT_PATIENCE = 1000; // ms that a caller waits until the cluster knows of a doubt
const MOST_DOUBTS = 20000; // attempts that are remembered
const LONGEST_TTL = 365 * 24 * 3600 * 1000;
/**
 * Codes that mean that the claim is lost: somebody else or nobody holds the key, or it is
 * settled.
 */
const LOST = [
    "idempotency_uncertain", "idempotency_stale_token", "idempotency_not_found", "idempotency_already_settled",
    "idempotency_cancelled", "idempotency_held", "namespace_not_found", "namespace_retired",
];
/** Claims and settles keys. */
export class Cluster {
    constructor(nodes, budget, settleTimeout) {
        this.nodes = nodes;
        this.budget = budget;
        this.settleTimeout = settleTimeout;
        this.background = new Set();
        this.doubts = new Map(); // when attempts were first known to be in doubt
    }
    /** Runs work in the background. */
    start(work) {
        const done = work.catch(() => undefined).finally(() => this.background.delete(done));
        this.background.add(done);
    }
    /** Waits for the work that is still running in the background. */
    async idle() {
        while (this.background.size)
            await Promise.all(this.background);
        await this.nodes.learning;
    }
    /**
     * Returns how many milliseconds ago this was first called for the attempt. Log time cannot
     * say for how long its holder's doubt is known, because it jumps when clocks are corrected.
     * After a restore the count starts again, because the cluster may have forgotten a later
     * attempt.
     */
    doubtedFor(token) {
        const attempt = `${this.nodes.generation} ${token}`, since = this.doubts.get(attempt);
        if (since !== undefined)
            return now() - since;
        if (this.doubts.size >= MOST_DOUBTS)
            this.doubts.clear();
        this.doubts.set(attempt, now());
        return 0;
    }
    /** Does the work if nobody has done it, and returns the outcome. */
    async once(call, run) {
        const claimed = await this.claim(call);
        if (!("hold" in claimed))
            return claimed.value;
        try {
            return await claimed.hold.work(run);
        }
        catch (e) {
            if (!call.probe || !(e instanceof Uncertain))
                throw e;
            const record = await untilKnown(this, call, call.probe, e);
            if (record?.attempt !== claimed.hold.attempt.number)
                throw e; // a later attempt, perhaps by another caller
            if (record.status === "committed" || record.status === "failed")
                return replay(record);
            if (record.status !== "released")
                throw e;
            throw Object.assign(new NotStarted("the service says that it did not happen: the next caller runs it", { cause: e.cause }), { key: call.key });
        }
    }
    /** Returns a Hold if the caller must do the work, otherwise the recorded value. */
    async claim(call) {
        const { probe } = call;
        if (!probe)
            return this.claimOnce(call);
        settler(this, probe); // throws at once if the probe is not valid
        return this.claimOnce(call).catch(async (e) => {
            if (!(e instanceof Uncertain) || !(await untilKnown(this, call, probe, e)))
                throw e;
            return this.claimOnce(call);
        });
    }
    async claimOnce(call) {
        const reserve = { key: call.key, operation: call.operation ?? "", holder: await holder(), ...call.more };
        try {
            reserve.requestHash = await digest(call.request);
        }
        catch (e) {
            throw refused("invalid_request", e.message, { cause: e });
        }
        if (call.ttl !== undefined)
            reserve.ttl = written(call.ttl);
        if (call.lease !== undefined)
            reserve.lease = written(call.lease);
        const waitUntil = now() + ms(call.wait ?? 0), deadline = waitUntil + this.budget;
        // Generated for this call, and never taken from the caller: a second call with the same
        // attemptId would get the first one's claim, and repeat what may already have run.
        reserve.attemptId = await randomId();
        try {
            const granted = await this.reserve(reserve, deadline, waitUntil, call.signal).catch(async (e) => {
                if (e.code !== "idempotency_attempt_spent")
                    throw e;
                // The answer was lost for so long that the key went on without it. Nothing ran with
                // this attemptId, so the call can start again with a new one.
                reserve.attemptId = await randomId();
                return this.reserve(reserve, deadline, waitUntil, call.signal);
            });
            if (granted.body.outcome === "replayed")
                return { value: replay(granted.body.record) };
            const hold = new Hold(this, granted, call);
            await hold.begin();
            return { hold };
        }
        catch (e) {
            if (!(e instanceof Refused))
                throw e;
            e.key = call.key;
            if (e.code === "idempotency_uncertain") {
                throw new Uncertain(`${call.key}: an earlier attempt may have done it, and nobody knows: find out, then onced resolve`, call.key, undefined, { cause: e });
            }
            if (e.applied === "unknown")
                this.start(this.giveBack(reserve));
            throw e;
        }
    }
    async reserve(reserve, deadline, waitUntil, signal) {
        for (;;) {
            const asked = now();
            try {
                return await this.nodes.call({ op: "reserve", body: reserve, deadline, waitUntil, signal }, (answer) => granted(reserve, answer));
            }
            catch (e) {
                const at = now();
                if (!(e instanceof Refused) || e.code !== "idempotency_in_flight" || at >= waitUntil)
                    throw e;
                // If a node does not wait as long as it was asked to, do not call it in a tight loop.
                if (at - asked < Math.min(waitUntil - asked, 20000) / 2)
                    await sleep(Math.min(e.retryAfter || 1000, 1000, waitUntil - at), signal);
            }
        }
    }
    /** Returns the record of a key. */
    async get(key) {
        if (!/^[A-Za-z0-9._:-]{8,256}$/.test(key)) { // it would change the path
            throw refused("idempotency_key_invalid", `${JSON.stringify(key)} is no key: a key has 8 to 256 letters, digits and . _ : -`);
        }
        return this.nodes.call({ op: `records/${key}`, method: "GET", deadline: now() + this.budget }, ({ body }) => {
            if (body.key !== key || !body.status)
                throw new Unreadable("an answer that is not the record that was asked for");
            return body;
        });
    }
    /** Records what happened to an uncertain attempt, and returns the record of the key. */
    async resolve(body) {
        return (await this.settle("resolve", "resolved", body, now() + this.budget)).body.record;
    }
    /** Sends a call that settles a key. */
    settle(op, outcome, body, deadline = now() + this.settleTimeout) {
        return this.nodes.call({ op, body, deadline }, (answer) => {
            if (answer.body.outcome !== outcome || answer.body.record?.key !== body.key)
                throw new Unreadable("an answer that is none to this call");
            return answer;
        });
    }
    /**
     * Records an outcome, without its response if that does not fit. Returns the response as
     * everybody else will get it.
     */
    async conclude(op, outcome, body, response) {
        const deadline = now() + this.settleTimeout;
        let text;
        try {
            text = JSON.stringify(response ?? null) ?? "null";
        }
        catch {
            // a bigint or a circular reference: recorded without the response
        }
        if (text !== undefined && text.length <= LARGEST) {
            response = JSON.parse(text);
            try {
                await this.settle(op, outcome, { ...body, response }, deadline);
                return response;
            }
            catch (e) {
                if (!["request_too_large", "invalid_request"].includes(e.code))
                    throw e;
            }
        }
        // The work was done, and the record must say so.
        await this.settle(op, outcome, { ...body, responseOmitted: true }, deadline);
        return response;
    }
    /**
     * Releases a claim that may have been granted although its answer was lost. Otherwise the key
     * would become uncertain, and a person would have to find out that nothing happened.
     */
    async giveBack(reserve) {
        const { body } = await this.reserve(reserve, now() + this.settleTimeout, 0);
        if (body.outcome === "reserved") {
            await this.settle("release", "released", { key: reserve.key, token: body.token, reason: "the answer to the claim was lost; nothing ran" });
        }
    }
}
/** Checks a 2xx answer: the work may start only if this attempt was granted this key. */
function granted(reserve, answer) {
    const { outcome, record, attemptId, token, leaseRemainingMs } = answer.body;
    const ours = record?.key === reserve.key || reserve.formerKeys?.includes(record?.key);
    const good = outcome === "replayed"
        ? answer.status === 200 && ["committed", "failed"].includes(record?.status)
        : outcome === "reserved" && answer.status === 201 && attemptId === reserve.attemptId && /^\d+$/.test(token) && leaseRemainingMs >= 0;
    if (!ours || !good)
        throw new Unreadable(`an answer (${answer.status}) that grants nothing to this attempt`);
    return answer;
}
function replay(record) {
    const told = (error) => Object.assign(error, { key: record.key });
    if (record.status === "failed")
        throw told(Object.assign(new Failed(record.errorCode, record.response), { replayed: true }));
    if (record.responseOmitted || !("response" in record))
        throw told(new NotReplayable(`${record.key}: it was done before, and what it gave was not kept`));
    return record.response;
}
/** A claimed key. It renews the lease until the outcome is known. */
export class Hold {
    constructor(cluster, granted, call = {}) {
        this.cluster = cluster;
        this.call = call;
        this.lost = new AbortController();
        this.ended = new AbortController();
        const { record, token, attempt, previousAttempt, leaseRemainingMs } = granted.body;
        [this.length, this.sent] = [leaseRemainingMs, granted.sent];
        call.signal?.addEventListener("abort", () => this.lost.abort(call.signal?.reason), { signal: this.ended.signal });
        this.attempt = { key: record.key, token, number: attempt, previous: previousAttempt, signal: this.lost.signal };
    }
    body(members) {
        return { key: this.attempt.key, token: this.attempt.token, ...members };
    }
    /** Makes sure that the work starts in the first 80 % of the lease. */
    async begin() {
        let why = new Error(`a lease of ${this.length} ms ends before the answers arrive: ask for a longer lease`);
        try {
            for (let tries = 0; tries < 3 && !this.call.signal?.aborted; tries++) {
                if (now() - this.sent < 0.8 * this.length)
                    return this.cluster.start(this.renew());
                await this.extend(now() + this.cluster.budget);
            }
            if (this.call.signal?.aborted)
                why = this.call.signal.reason;
        }
        catch (e) {
            why = e;
        }
        await this.cluster.settle("release", "released", this.body({ reason: "nothing ran" })).catch(() => undefined);
        throw this.told(new NotStarted("nothing was started, and the key was given back", { cause: why }));
    }
    async extend(deadline) {
        const body = this.body(this.call.lease === undefined ? {} : { lease: written(this.call.lease) });
        const answer = await this.cluster.settle("extend", "extended", body, deadline);
        if (!(answer.body.leaseRemainingMs >= 0))
            throw refused("idempotency_unavailable", "an answer without a lease");
        [this.length, this.sent] = [answer.body.leaseRemainingMs, answer.sent];
    }
    /** Extends the lease after a third of it, and retries if necessary. */
    async renew() {
        const ended = this.ended.signal;
        for (let next = this.length / 3;;) {
            await sleep(this.sent + next - now(), ended);
            if (ended.aborted)
                return;
            const ends = this.sent + this.length;
            try {
                await this.extend(ends);
                next = this.length / 3;
            }
            catch (e) {
                if (ended.aborted)
                    return;
                // If the lease ends by our own clock before it is extended, it is lost.
                if (LOST.includes(e.code) || now() >= ends)
                    return this.lost.abort(e);
                next = Math.min(now() - this.sent + this.length / 10, this.length);
            }
        }
    }
    /** Runs the guarded code, and records its outcome. */
    async work(run) {
        let value;
        try {
            value = await run(this.attempt);
        }
        catch (e) {
            throw await this.failWith(e);
        }
        return this.commit(value);
    }
    /** Records the outcome that the error stands for, and returns the error to throw. */
    async failWith(error) {
        // An error with a key comes from another call inside this one, and says nothing about the
        // rest.
        if (error instanceof NotStarted && !error.key)
            return this.release(error);
        if (error instanceof Failed && !error.key)
            return this.fail(error);
        return this.doubt(error);
    }
    /**
     * Records that the work was successful, and returns the value as everybody else will get it.
     */
    async commit(value) {
        this.ended.abort();
        try {
            return await this.cluster.conclude("commit", "committed", this.outcome({}), value);
        }
        catch (e) {
            throw this.unrecorded(e, value);
        }
    }
    async fail(error) {
        this.ended.abort();
        const body = this.outcome({ errorCode: error.code });
        try {
            if (error.response === undefined)
                await this.cluster.settle("fail", "failed", body);
            else
                await this.cluster.conclude("fail", "failed", body, error.response);
            return this.told(error);
        }
        catch (e) {
            return this.unrecorded(e, undefined, error);
        }
    }
    async release(error) {
        this.ended.abort();
        try {
            await this.cluster.settle("release", "released", this.body({ reason: "not started", unbound: error.unbound || undefined }));
        }
        catch (e) {
            // The caller no longer holds the key, which is what a release is for.
            if (!["idempotency_stale_token", "idempotency_not_found"].includes(e.code))
                return this.unrecorded(e, undefined, error);
        }
        return this.told(error);
    }
    /**
     * Tells the cluster that the work has stopped and its outcome is not known. After a second
     * this continues in the background.
     */
    async doubt(cause) {
        this.ended.abort();
        const timeout = ["TimeoutError", "AbortError"].includes(cause?.name);
        const said = new AbortController();
        this.cluster.start(this.cluster.settle("doubt", "doubted", this.body({
            reason: `the run ${timeout ? "timed out" : "failed"} and does not know whether it took effect`,
        })).finally(() => said.abort()));
        await sleep(DOUBT_PATIENCE, said.signal);
        const { key, token } = this.attempt;
        return new Uncertain(`${key}: nobody knows whether it was done, and nobody runs it again: find out, then onced resolve`, key, token, { cause });
    }
    outcome(members) {
        const { ttl } = this.attempt;
        return this.body(ttl === undefined ? members : { ...members, ttl: written(Math.min(Math.max(ms(ttl), 1), LONGEST_TTL)) });
    }
    unrecorded(why, value, cause = why) {
        if (!LOST.includes(why.code)) {
            this.cluster.start(this.cluster.settle("doubt", "doubted", this.body({ reason: "its holder knows the outcome and could not record it" })));
        }
        const { key, token } = this.attempt;
        const message = `${key}: the work ended, and the cluster does not know how (${why.message}): say so again with the token of this error`;
        return new Unrecorded(message, key, token, value, { cause });
    }
    told(error) {
        return Object.assign(error, { key: this.attempt.key });
    }
}
