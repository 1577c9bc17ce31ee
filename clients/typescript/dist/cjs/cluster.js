"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Cluster = void 0;
const background_js_1 = require("./background.js");
const backlog_js_1 = require("./backlog.js");
const canonical_js_1 = require("./canonical.js");
const duration_js_1 = require("./duration.js");
const errors_js_1 = require("./errors.js");
const addedfields_js_1 = require("./addedfields.js");
const abandonqueue_js_1 = require("./abandonqueue.js");
const hold_js_1 = require("./hold.js");
const jsontext_js_1 = require("./jsontext.js");
const keys_js_1 = require("./keys.js");
const requestclasses_js_1 = require("./requestclasses.js");
const naming_js_1 = require("./naming.js");
const nodes_js_1 = require("./nodes.js");
const platform_js_1 = require("./platform.js");
const probe_js_1 = require("./probe.js");
const request_js_1 = require("./request.js");
const responselimit_js_1 = require("./responselimit.js");
const retries_js_1 = require("./retries.js");
const span_js_1 = require("./span.js");
const LAST_TRY_TIMEOUT = 1000; // ms that idle gives the outcomes that are not recorded yet
const MAX_LISTED_FAULTS = 5; // in the message about a request
const MAX_TRACKED_DOUBTS = 20_000; // attempts that are remembered
/** Claims and settles keys. */
class Cluster {
    constructor(nodes, budget, settleTimeout, warn, shared) {
        this.nodes = nodes;
        this.budget = budget;
        this.settleTimeout = settleTimeout;
        this.warn = warn;
        this.doubtFirstSeenAt = new Map(); // when attempts were first known to be in doubt
        this.requestClasses = new requestclasses_js_1.RequestClassMismatchWarner();
        this.background = shared?.background ?? new background_js_1.Background();
        this.abortableClaims = shared?.abortableClaims ?? new Map();
        this.backlog = shared?.backlog ?? new backlog_js_1.OutcomeRetryQueue({
            namespace: nodes.namespace,
            record: (outcome, deadline) => this.sendCommitOrFail(outcome, deadline, true),
            generation: (deadline) => this.fetchRestoreGeneration(deadline),
            idle: () => nodes.idle(),
        });
        this.giveBacks = shared?.giveBacks ?? new abandonqueue_js_1.AbandonQueue({
            namespace: nodes.namespace, background: this.background, settleTimeout,
            abandon: (body, deadline, oneRound) => this.sendAbandon(body, deadline, oneRound),
            idle: () => nodes.idle(),
        });
    }
    /** Returns the cluster with another time limit. Both share warnings and background work. */
    within(limit) {
        return new Cluster(this.nodes, limit, limit, this.warn, this);
    }
    /** Returns a Warn that names an operation, and prints each cause once for it. */
    warnAbout(operation) {
        return operation ? (message, cause) => this.warn(`${operation}: ${message}`, cause && `${cause} ${operation}`) : this.warn;
    }
    /** Runs work in the background. */
    start(work) {
        this.background.start(work);
    }
    /** Waits for the work that is still running in the background. */
    async idle() {
        // Callers that were just aborted have yet to start abandoning their claims.
        await Promise.allSettled([...this.abortableClaims].filter(([, signal]) => signal.aborted).map(([claim]) => claim));
        await this.background.idle();
        await this.backlog.flush(LAST_TRY_TIMEOUT);
        this.backlog.report();
        await this.giveBacks.flush(LAST_TRY_TIMEOUT);
        this.giveBacks.report();
        await this.nodes.idle();
    }
    /**
     * Returns how many milliseconds ago this was first called for the attempt. Log time cannot
     * say for how long its holder's doubt is known, because it jumps when clocks are corrected.
     * After a restore the count starts again, because the cluster may have forgotten a later
     * attempt.
     */
    doubtedFor(token) {
        const attempt = `${this.nodes.generation} ${token}`, since = this.doubtFirstSeenAt.get(attempt);
        if (since !== undefined)
            return (0, platform_js_1.now)() - since;
        if (this.doubtFirstSeenAt.size >= MAX_TRACKED_DOUBTS)
            this.doubtFirstSeenAt.clear();
        this.doubtFirstSeenAt.set(attempt, (0, platform_js_1.now)());
        return 0;
    }
    /** Does the work if nobody has done it, and returns the outcome. */
    once(call, run) {
        return this.withHold(call, (hold) => hold.work(run));
    }
    /** Like once, for work that settles its key itself. */
    withHold(call, work) {
        return (0, span_js_1.traceCall)(this.nodes.namespace, call?.operation, (span) => this.claimAndRun(call, work, span));
    }
    async claimAndRun(call, work, span) {
        (0, keys_js_1.checkKeyParts)(call.key);
        const claimed = await this.claim(call, span), warn = this.warnAbout(call.operation);
        if ("record" in claimed)
            return (0, hold_js_1.replay)(claimed.record, warn);
        try {
            return await work(claimed.hold);
        }
        catch (e) {
            if (!call.probe || !(e instanceof errors_js_1.Uncertain))
                throw e;
            const record = await (0, probe_js_1.untilKnown)(this, call, call.probe, e);
            if (record?.attempt !== claimed.hold.attempt.number)
                throw e; // a later attempt, perhaps by another caller
            if (record.status === "committed" || record.status === "failed")
                return (0, hold_js_1.replay)(record, warn);
            if (record.status !== "released")
                throw e;
            throw Object.assign(new errors_js_1.NotStarted("the service says that it did not happen: the next caller runs it", { cause: e.cause }), { key: call.key });
        }
    }
    /** Returns a Hold if the caller must do the work, otherwise the record. */
    claim(call, span) {
        const claim = call.probe ? this.claimProbingIfUncertain(call, call.probe) : this.claimWithoutProbe(call);
        if (!span)
            return claim;
        span.setKeyAndOperation(call.key, call.operation);
        return claim.then((claimed) => {
            if ("hold" in claimed)
                span.noteClaimGranted(claimed.hold.attempt.number);
            else
                span.noteReplay(claimed.record);
            return claimed;
        });
    }
    async claimProbingIfUncertain(call, probe) {
        (0, probe_js_1.settler)(this, probe); // throws at once if the probe is not valid
        return this.claimWithoutProbe(call).catch(async (e) => {
            if (!(e instanceof errors_js_1.Uncertain) || !(await (0, probe_js_1.untilKnown)(this, call, probe, e)))
                throw e;
            return this.claimWithoutProbe(call);
        });
    }
    claimWithoutProbe(call) {
        if (this.backlog.size || this.giveBacks.size)
            retries_js_1.retryScheduler.retryNowIfDue();
        const claim = this.claimKey(call);
        if (!call.signal)
            return claim;
        this.abortableClaims.set(claim, call.signal);
        return claim.finally(() => this.abortableClaims.delete(claim));
    }
    async claimKey(call) {
        const reserve = { key: call.key, operation: call.operation ?? "", holder: await (0, platform_js_1.holder)() };
        if (call.more)
            Object.assign(reserve, call.more);
        try {
            reserve.requestHash = (0, request_js_1.tryRequestDigestSync)(call.request) ?? (await this.digestRequestOrRefuse(call));
        }
        catch (e) {
            throw (0, errors_js_1.refused)("invalid_request", e.message, { cause: e });
        }
        if (call.sentKey !== undefined)
            reserve.sentKey = (0, naming_js_1.sanitizeSentKey)(call.sentKey, call.key);
        if ((0, naming_js_1.isValidCorrelationId)(call.correlationId))
            reserve.correlationId = call.correlationId;
        else if (call.correlationId)
            this.warnAbout(call.operation)("a correlationId is left out of its record: use a string of 1 to 128 printable ASCII characters");
        if (call.ttl !== undefined)
            reserve.ttl = (0, duration_js_1.written)(call.ttl);
        if (call.lease !== undefined)
            reserve.lease = (0, duration_js_1.written)(call.lease);
        if (call.redriveFor !== undefined)
            reserve.redriveFor = (0, duration_js_1.written)(call.redriveFor);
        const waitUntil = (0, platform_js_1.now)() + (0, duration_js_1.ms)(call.wait ?? 0), deadline = waitUntil + this.budget;
        // Generated for this call, and never taken from the caller: a second call with the same
        // attemptId would get the first one's claim, and repeat what may already have run.
        reserve.attemptId = (0, platform_js_1.randomId)();
        const tries = new nodes_js_1.Unanswered(), { generation } = this.nodes;
        try {
            const granted = await this.reserveAdjustingAfterRefusals(call, reserve, tries, deadline, waitUntil);
            if (granted.body.outcome === "replayed")
                return { record: granted.body.record, response: () => (0, jsontext_js_1.rawJsonMember)((0, jsontext_js_1.rawJsonMember)(granted.text(), "record"), "response") };
            const hold = new hold_js_1.Hold(this, granted, call);
            if (!hold.beginAtOnce())
                await hold.begin(() => this.queueAbandonOfPossibleClaim(reserve, generation, tries));
            return { hold };
        }
        catch (e) {
            if (!(e instanceof errors_js_1.Refused))
                throw e;
            e.key ??= call.key;
            if (e.code === "idempotency_key_invalid")
                e.message += `; ${keys_js_1.INVALID_KEY_HINT}`;
            if (tries.any && e instanceof errors_js_1.Unavailable)
                e.applied = "unknown";
            // An earlier try may yet get the key that this one was refused.
            if (tries.any && !(e instanceof errors_js_1.Conflict || e instanceof errors_js_1.Expired))
                this.queueAbandonOfPossibleClaim(reserve, generation, tries);
            if (e.code === "idempotency_uncertain") {
                const why = reserve.redriveFor && e.detail ? ` (${e.detail})` : "";
                throw new errors_js_1.Uncertain(`${e.key}: an earlier attempt may have done it: check its outcome, then run onced resolve${why}`, e.key, undefined, { cause: e });
            }
            throw e;
        }
    }
    /** Digests a request that is not plain data, and throws if the digest would omit a field. */
    async digestRequestOrRefuse({ key, operation, request, unseenFields }) {
        const classes = new Set(), faults = new Set();
        const requestHash = await (0, request_js_1.requestDigest)(request, (fault) => faults.add(fault), [unseenFields ?? []].flat(), classes);
        if (faults.size) {
            throw new TypeError(`${[...faults].slice(0, MAX_LISTED_FAULTS).join("; ")}, so another request could get this one's result. `
                + "Pass plain data with all that matters, or name the fields that cannot change the work in unseenFields, which keeps the digest");
        }
        this.requestClasses.warnIfClassesDiffer(`${key} ${operation} ${requestHash}`, classes, this.warnAbout(operation));
        return requestHash;
    }
    /** Reserves, and amends the reserve once for each refusal that another form of it can avoid. */
    async reserveAdjustingAfterRefusals(call, reserve, tries, deadline, waitUntil) {
        for (const seen = new Set();;) {
            try {
                return await this.reserveWaitingIfInFlight(reserve, deadline, waitUntil, call.signal, tries);
            }
            catch (e) {
                if (!(e instanceof errors_js_1.Refused) || seen.has(e.code))
                    throw e;
                seen.add(e.code);
                if (e.code === "idempotency_attempt_spent") {
                    // The response was lost for so long that the key went on without it. Nothing ran with
                    // this attemptId, so the call can start again with a new one.
                    reserve.attemptId = (0, platform_js_1.randomId)();
                    tries.any = false;
                }
                else if (e instanceof errors_js_1.Conflict) {
                    if (await this.adoptFormerDigestOrOperation(call, reserve))
                        continue;
                    if (!call.formerRequest)
                        throw e;
                    const former = await (0, canonical_js_1.digest)(await call.formerRequest()).catch(() => reserve.requestHash);
                    if (former === reserve.requestHash)
                        throw e;
                    reserve.requestHash = former;
                }
                else {
                    throw e;
                }
            }
        }
    }
    /** Gives the reserve the operation and digest of the record, if that is of the same call before a deploy. Reports whether it has changed. */
    async adoptFormerDigestOrOperation(call, reserve) {
        const matchesFormerDigest = await (0, addedfields_js_1.digestMatcherWithoutAddedFields)(call.request, [call.addedFields ?? []].flat()), formerOperations = [call.formerOperations ?? []].flat();
        // Records from before 0.1.0 have a digest in which every container is {}.
        const emptyContainersDigest = call.addedFields || call.formerRequest ? reserve.requestHash : await (0, canonical_js_1.digest)(call.request).catch(() => reserve.requestHash);
        if (!matchesFormerDigest && !formerOperations.length && emptyContainersDigest === reserve.requestHash)
            return false;
        const record = await this.get(call.key).catch((e) => {
            if ((0, backlog_js_1.isTemporary)(e))
                throw Object.assign(e, { applied: "no" }); // a Conflict would tell the caller not to retry
        });
        if (!record || (record.operation !== reserve.operation && !formerOperations.includes(String(record.operation))))
            return false;
        if (record.requestHash === reserve.requestHash) {
            if (record.operation === reserve.operation)
                return false;
        }
        else if (record.requestHash === emptyContainersDigest && !record.digestVersion) {
            this.warnAbout(call.operation)("a request counts as the same as its record only if each Map, Set or other container in it is taken for {}, as before version 0.1.0. "
                + "It may be other work. If no record is that old, set addedFields: [], which makes this a conflict and ends this warning", "containers");
        }
        else if (!(await matchesFormerDigest?.(record.requestHash))) {
            return false;
        }
        reserve.operation = record.operation;
        reserve.requestHash = record.requestHash;
        return true;
    }
    reserveWaitingIfInFlight(reserve, deadline, waitUntil, signal, unanswered) {
        const send = () => this.nodes.call({ op: "reserve", body: reserve, deadline, waitUntil, signal, unanswered }, (response) => checkReserveResponse(reserve, response));
        return (0, platform_js_1.now)() < waitUntil ? this.retryWhileKeyInFlight(send, waitUntil, signal) : send();
    }
    async retryWhileKeyInFlight(send, waitUntil, signal) {
        for (;;) {
            const sentAt = (0, platform_js_1.now)();
            try {
                return await send();
            }
            catch (e) {
                const at = (0, platform_js_1.now)();
                if (!(e instanceof errors_js_1.Refused) || e.code !== "idempotency_in_flight" || at >= waitUntil)
                    throw e;
                // If a node does not wait as long as it was asked to, do not call it in a tight loop.
                if (at - sentAt < Math.min(waitUntil - sentAt, 20_000) / 2)
                    await (0, platform_js_1.sleep)(Math.min(e.retryAfter || 1000, 1000, waitUntil - at), signal);
            }
        }
    }
    /** Returns the record of a key. */
    async get(key) {
        return (await this.getWithLogTime(key))[0];
    }
    /** Returns the record of a key, and the cluster's time of the read if the response has it. */
    async getWithLogTime(key) {
        if (!keys_js_1.VALID_KEY.test(key)) { // it would change the path
            throw (0, errors_js_1.refused)("idempotency_key_invalid", `${JSON.stringify(key)} is not a valid key: a key has 8 to 256 letters, digits and . _ : -; ${keys_js_1.INVALID_KEY_HINT}`);
        }
        return this.nodes.call({ op: `records/${key}`, method: "GET", deadline: (0, platform_js_1.now)() + this.budget }, ({ body, head }) => {
            if (body.key !== key || !body.status)
                throw new nodes_js_1.Unreadable("the response is not the record that was asked for");
            return [body, head?.time ?? ""];
        });
    }
    /** Records what happened to an uncertain attempt, and returns the record of the key. */
    async resolve(body) {
        return (await this.settle("resolve", "resolved", body, (0, platform_js_1.now)() + this.budget)).body.record;
    }
    /** Sends a call that settles a key. */
    settle(op, outcome, body, deadline = (0, platform_js_1.now)() + this.settleTimeout, oneRound = false) {
        return this.nodes.call({ op, body, deadline, oneRound }, (response) => {
            if (response.body.outcome !== outcome || response.body.record?.key !== body.key)
                throw new nodes_js_1.Unreadable("the response does not match this call");
            return response;
        });
    }
    /** Records an outcome. If the cluster is unavailable it throws, and the backlog keeps the outcome. */
    async conclude(outcome) {
        try {
            await this.sendCommitOrFail(outcome, (0, platform_js_1.now)() + this.settleTimeout, false);
            this.backlog.forget(outcome);
        }
        catch (e) {
            if ((0, backlog_js_1.isTemporary)(e))
                this.backlog.keep(outcome, e.retryAfter);
            throw e;
        }
    }
    /** Sends an outcome, without its response if that does not fit. */
    async sendCommitOrFail({ op, body, response, warn }, deadline, oneRound) {
        const send = (more) => this.settle(op, op === "commit" ? "committed" : "failed", { ...body, ...more }, deadline, oneRound);
        const warnResultDropped = () => warn(`the result is too large or too deep to be kept, so a retry does not get it: see ${responselimit_js_1.RESPONSE_LIMIT_HINT}`);
        if (response instanceof jsontext_js_1.Verbatim && response.bytes <= responselimit_js_1.MAX_RESPONSE_BYTES) {
            try {
                const { record } = (await send({ response })).body;
                return record.responseOmitted ? warnResultDropped() : (0, hold_js_1.warnRedacted)(record, warn);
            }
            catch (e) {
                if (!["request_too_large", "invalid_request"].includes(e.code))
                    throw e;
            }
        }
        // The work was done, and the record must say so.
        await send(response ? { responseOmitted: true } : {});
        if (response instanceof jsontext_js_1.Verbatim)
            warnResultDropped();
    }
    async fetchRestoreGeneration(deadline) {
        await this.nodes.call({ op: "", method: "GET", deadline, oneRound: true }, () => undefined).catch((e) => {
            if ((0, backlog_js_1.isTemporary)(e))
                throw e; // any other response has the generation too
        });
        return this.nodes.generation;
    }
    /** Returns the namespace, after changing its policy if one is given. */
    namespace(policy, version) {
        return this.nodes.call({ op: "", method: policy ? "PUT" : "GET", body: policy, version, deadline: (0, platform_js_1.now)() + this.budget }, ({ body }) => {
            if (!body.name || !body.policy)
                throw new nodes_js_1.Unreadable("the response is not a namespace");
            return body;
        });
    }
    /** Abandons the claim that an attempt may hold. Its work must never begin. */
    queueAbandonOfPossibleClaim({ key, formerKeys, attemptId }, generation, tries) {
        this.giveBacks.add({ body: { key, formerKeys, attemptId, generation }, tries });
    }
    sendAbandon(body, deadline, oneRound) {
        return this.nodes.call({ op: "abandon", body, deadline, oneRound }, ({ body: { outcome }, head }) => {
            const time = Date.parse(head?.time ?? "");
            if (outcome === "released" || outcome === "doubted" || (outcome === "unclaimed" && time))
                return { outcome, time };
            throw new nodes_js_1.Unreadable("the response does not match this call");
        });
    }
}
exports.Cluster = Cluster;
/** Checks a 2xx response: the work may start only if this attempt was granted this key. */
function checkReserveResponse(reserve, response) {
    const { outcome, record, attemptId, token, leaseRemainingMs } = response.body;
    const keyMatches = record?.key === reserve.key || reserve.formerKeys?.includes(record?.key);
    const isValid = outcome === "replayed"
        ? response.status === 200 && ["committed", "failed"].includes(record?.status)
        : outcome === "reserved" && response.status === 201 && attemptId === reserve.attemptId && /^\d+$/.test(token) && leaseRemainingMs >= 0;
    if (!keyMatches || !isValid)
        throw new nodes_js_1.Unreadable(`the response (${response.status}) grants nothing to this attempt`);
    return response;
}
