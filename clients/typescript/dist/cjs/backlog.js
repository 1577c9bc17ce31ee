"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.OutcomeRetryQueue = exports.isTemporary = void 0;
// Outcomes that could not be recorded in time. They are sent again for as long as the process lives.
const errors_js_1 = require("./errors.js");
const platform_js_1 = require("./platform.js");
const retries_js_1 = require("./retries.js");
const warnings_js_1 = require("./warnings.js");
const MAX_OUTCOMES = 100_000, MAX_QUEUED_BYTES = 64 << 20; // the second is for their responses
const RESEND_TIMEOUT = 10_000; // ms; of one outcome in one round
const MAX_CONCURRENT_RESENDS = 256;
const MAX_CONCURRENT_BYTES = 2 << 20; // more would share a slow link until all of them time out
/** Reports whether an error says nothing about the key, so that the same call may succeed later. */
const isTemporary = (error) => error instanceof errors_js_1.Unavailable || error?.code === "unauthorized";
exports.isTemporary = isTemporary;
const outcomeQueueId = ({ body }) => `${body.key} ${body.token}`;
const resultJsonBytes = ({ response }) => (typeof response === "object" ? response.bytes : 0);
const describeOutcome = ({ op, body }) => `${body.key} (${op === "commit" ? "committed" : "failed"}, fencing token ${body.token})`;
class OutcomeRetryQueue {
    constructor(cluster, maxOutcomes = MAX_OUTCOMES, maxBytes = MAX_QUEUED_BYTES) {
        this.cluster = cluster;
        this.maxOutcomes = maxOutcomes;
        this.maxBytes = maxBytes;
        this.urgent = true;
        this.outcomes = new Map();
        this.responseBytes = 0;
        this.notBefore = 0; // by Retry-After
    }
    get size() {
        return this.outcomes.size;
    }
    has(key, token) {
        return this.outcomes.has(outcomeQueueId({ body: { key, token } }));
    }
    /** Keeps an outcome: without its response if the responses would exceed their limit. */
    keep(outcome, retryAfter = 0) {
        this.forget(outcome);
        if (this.size >= this.maxOutcomes) {
            (0, warnings_js_1.logError)(`${describeOutcome(outcome)} is not recorded and is dropped, because ${this.size} outcomes already wait for the cluster: ${this.manualResolveHint}`);
            return;
        }
        if (this.responseBytes + resultJsonBytes(outcome) > this.maxBytes) {
            outcome.warn("too many results wait for the cluster, so further outcomes are kept without their result: a retry does not get it");
            outcome = { ...outcome, response: "omitted" };
        }
        this.outcomes.set(outcomeQueueId(outcome), outcome);
        this.responseBytes += resultJsonBytes(outcome);
        this.notBefore = (0, platform_js_1.now)() + retryAfter;
        retries_js_1.retryScheduler.addQueue(this);
    }
    /** Drops the outcome of this attempt, if one is kept. */
    forget(outcome) {
        const kept = this.size ? this.outcomes.get(outcomeQueueId(outcome)) : undefined;
        if (!kept)
            return;
        this.outcomes.delete(outcomeQueueId(kept));
        this.responseBytes -= resultJsonBytes(kept);
        if (!this.size)
            retries_js_1.retryScheduler.removeQueue(this);
    }
    /** Sends the outcomes until one gets no decision within `timeout` milliseconds. */
    async flush(timeout = RESEND_TIMEOUT) {
        if ((0, platform_js_1.now)() < this.notBefore)
            return;
        // Send one first, so that an outage costs one request in each round, however many outcomes wait.
        for (let count = 1; this.size; count = MAX_CONCURRENT_RESENDS) {
            const batch = [];
            let bytes = 0;
            for (const outcome of this.outcomes.values())
                if (batch.push(outcome) === count || (bytes += resultJsonBytes(outcome)) >= MAX_CONCURRENT_BYTES)
                    break;
            let generationRequest;
            const deadline = (0, platform_js_1.now)() + timeout, generation = () => (generationRequest ??= this.cluster.generation(deadline));
            if ((await Promise.all(batch.map((outcome) => this.resend(outcome, deadline, generation)))).includes(false))
                return;
        }
    }
    /** Makes one round, and leaves no request behind. */
    async retry() {
        await this.flush();
        await this.cluster.idle();
    }
    /** Reports whether the outcome has left the queue. */
    async resend(outcome, deadline, generation) {
        try {
            // A restored cluster may have forgotten a later attempt that succeeded.
            if (outcome.op === "fail" && (await generation()) > outcome.generation)
                throw new Error("the cluster was restored from a backup since");
            await this.cluster.record(outcome, deadline);
        }
        catch (e) {
            if (!this.outcomes.has(outcomeQueueId(outcome)))
                return true; // it was settled meanwhile
            if ((0, exports.isTemporary)(e)) {
                this.notBefore = (0, platform_js_1.now)() + e.retryAfter;
                const kept = this.outcomes.get(outcomeQueueId(outcome));
                this.outcomes.delete(outcomeQueueId(kept));
                this.outcomes.set(outcomeQueueId(kept), kept); // to the end, so that it cannot block the others
                return false;
            }
            if (!wasRecordedByEarlierTry(outcome, e))
                (0, warnings_js_1.logError)(`${describeOutcome(outcome)} could not be recorded (${(0, warnings_js_1.messageOf)(e)}): ${this.manualResolveHint}`);
        }
        this.forget(outcome);
        return true;
    }
    /** Logs the outcomes that are left. */
    report() {
        (0, warnings_js_1.logErrorListingKeys)("these outcomes are not recorded, and are lost when this process ends", [...this.outcomes.values()].map(describeOutcome), this.manualResolveHint);
    }
    get manualResolveHint() {
        return `check the record, and settle it with onced resolve -n ${this.cluster.namespace}`;
    }
}
exports.OutcomeRetryQueue = OutcomeRetryQueue;
/** Reports whether an error means that an earlier try, with the response that was dropped since, got through. */
function wasRecordedByEarlierTry({ op, response }, error) {
    const { code, record } = error;
    return response === "omitted" && code === "idempotency_already_settled" && record?.status === (op === "commit" ? "committed" : "failed") && !record.resolution;
}
