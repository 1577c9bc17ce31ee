"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Backlog = exports.isTemporary = void 0;
// Outcomes that could not be recorded in time. They are sent again for as long as the process lives.
const errors_js_1 = require("./errors.js");
const platform_js_1 = require("./platform.js");
const retries_js_1 = require("./retries.js");
const warnings_js_1 = require("./warnings.js");
const MOST_OUTCOMES = 100_000, MOST_CHARACTERS = 32 << 20; // the second is for their responses
const TIMEOUT = 10_000; // ms; of one outcome in one round
const AT_ONCE = 256;
/** Reports whether an error says nothing about the key, so that the same call may succeed later. */
const isTemporary = (error) => error instanceof errors_js_1.Unavailable || error?.code === "unauthorized";
exports.isTemporary = isTemporary;
const idOf = ({ body }) => `${body.key} ${body.token}`;
const sizeOf = ({ response }) => (typeof response === "object" ? response.text.length : 0);
const nameOf = ({ op, body }) => `${body.key} (${op === "commit" ? "committed" : "failed"}, fencing token ${body.token})`;
class Backlog {
    constructor(cluster, mostOutcomes = MOST_OUTCOMES, mostCharacters = MOST_CHARACTERS) {
        this.cluster = cluster;
        this.mostOutcomes = mostOutcomes;
        this.mostCharacters = mostCharacters;
        this.urgent = true;
        this.outcomes = new Map();
        this.characters = 0;
        this.notBefore = 0; // by Retry-After
    }
    get size() {
        return this.outcomes.size;
    }
    has(key, token) {
        return this.outcomes.has(idOf({ body: { key, token } }));
    }
    /** Keeps an outcome: without its response if there is no room for that. */
    keep(outcome, retryAfter = 0) {
        this.forget(outcome);
        if (this.size >= this.mostOutcomes) {
            (0, warnings_js_1.logError)(`${nameOf(outcome)} is not recorded and is dropped, because ${this.size} outcomes already wait for the cluster: ${this.remedy}`);
            return;
        }
        if (this.characters + sizeOf(outcome) > this.mostCharacters) {
            outcome.warn("too many results wait for the cluster, so further outcomes are kept without their result: a retry does not get it");
            outcome = { ...outcome, response: "omitted" };
        }
        this.outcomes.set(idOf(outcome), outcome);
        this.characters += sizeOf(outcome);
        this.notBefore = (0, platform_js_1.now)() + retryAfter;
        retries_js_1.retries.add(this);
    }
    /** Drops the outcome of this attempt, if one is kept. */
    forget(outcome) {
        const kept = this.size ? this.outcomes.get(idOf(outcome)) : undefined;
        if (!kept)
            return;
        this.outcomes.delete(idOf(kept));
        this.characters -= sizeOf(kept);
        if (!this.size)
            retries_js_1.retries.delete(this);
    }
    /** Sends the outcomes until one gets no decision within `timeout` milliseconds. */
    async flush(timeout = TIMEOUT) {
        if ((0, platform_js_1.now)() < this.notBefore)
            return;
        // One first: an outage costs one request in each round, however many outcomes wait.
        for (let count = 1; this.size; count = AT_ONCE) {
            const some = [];
            for (const outcome of this.outcomes.values())
                if (some.push(outcome) === count)
                    break;
            let asked;
            const deadline = (0, platform_js_1.now)() + timeout, generation = () => (asked ??= this.cluster.generation(deadline));
            if ((await Promise.all(some.map((outcome) => this.send(outcome, deadline, generation)))).includes(false))
                return;
        }
    }
    /** Makes one round, and leaves no request behind. */
    async retry() {
        await this.flush();
        await this.cluster.idle();
    }
    /** Reports whether the outcome has left the backlog. */
    async send(outcome, deadline, generation) {
        try {
            // A restored cluster may have forgotten a later attempt that succeeded.
            if (outcome.op === "fail" && (await generation()) > outcome.generation)
                throw new Error("the cluster was restored from a backup since");
            await this.cluster.record(outcome, deadline);
        }
        catch (e) {
            if (!this.outcomes.has(idOf(outcome)))
                return true; // it was settled meanwhile
            if ((0, exports.isTemporary)(e)) {
                this.notBefore = (0, platform_js_1.now)() + e.retryAfter;
                const kept = this.outcomes.get(idOf(outcome));
                this.outcomes.delete(idOf(kept));
                this.outcomes.set(idOf(kept), kept); // to the end, so that it cannot block the others
                return false;
            }
            if (!recordedBefore(outcome, e))
                (0, warnings_js_1.logError)(`${nameOf(outcome)} could not be recorded (${(0, warnings_js_1.messageOf)(e)}): ${this.remedy}`);
        }
        this.forget(outcome);
        return true;
    }
    /** Logs the outcomes that are left. */
    report() {
        (0, warnings_js_1.logKeys)("these outcomes are not recorded, and are lost when this process ends", [...this.outcomes.values()].map(nameOf), this.remedy);
    }
    get remedy() {
        return `check the record, and settle it with onced resolve -n ${this.cluster.namespace}`;
    }
}
exports.Backlog = Backlog;
/** Reports whether an error means that an earlier try, with the response that was dropped since, got through. */
function recordedBefore({ op, response }, error) {
    const { code, record } = error;
    return response === "omitted" && code === "idempotency_already_settled" && record?.status === (op === "commit" ? "committed" : "failed") && !record.resolution;
}
