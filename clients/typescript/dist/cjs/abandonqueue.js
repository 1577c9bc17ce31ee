"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.GiveBacks = void 0;
const backlog_js_1 = require("./backlog.js");
const errors_js_1 = require("./errors.js");
const nodes_js_1 = require("./nodes.js");
const platform_js_1 = require("./platform.js");
const retries_js_1 = require("./retries.js");
const warnings_js_1 = require("./warnings.js");
const MOST = 100_000;
const AT_ONCE = 128;
const ROUND = 1000; // ms after which a round leaves the rest to the next one
const SILENCE = 5000; // ms that a request may take, and that `flush` waits for a silent cluster
const UNDATED = 30_000; // ms for which a reserve without a deadline may be under way
const OLD_FOR = 60_000; // ms for which a cluster that lacks abandon is not asked again
function proxyLacksRoute(error) {
    const { cause } = error;
    return cause instanceof nodes_js_1.Stranger && [403, 404, 405].includes(cause.status);
}
function isOlder({ code, detail }) {
    return code === "upgrade_needed" || code === "route_not_found" || (code === "invalid_request" && detail.includes("op must be"));
}
class GiveBacks {
    constructor(cluster, most = MOST) {
        this.cluster = cluster;
        this.most = most;
        this.urgent = false;
        this.due = new Set();
        this.later = new Map(); // from when each is due
        this.resting = false; // the last round has left some to the next
        this.moved = -Infinity; // when one was last added or decided
        this.oldUntil = -Infinity;
    }
    get size() {
        return this.due.size + this.later.size;
    }
    get patience() {
        return Math.min(SILENCE, this.cluster.settleTimeout);
    }
    add(unused) {
        if ((0, platform_js_1.now)() < this.oldUntil)
            return this.inFormerWay(unused);
        if (this.size >= this.most)
            return this.logDropped(unused, `${this.size} claims already wait to be given back`);
        this.later.set(unused, Infinity);
        retries_js_1.retries.add(this);
        this.cluster.background.start(this.begin(unused));
    }
    /** It must not overtake its own reserve, or the claim would stay until that one's deadline. */
    async begin(unused) {
        await unused.tries.underWay;
        this.later.delete(unused);
        this.due.add(unused);
        this.moved = (0, platform_js_1.now)();
        if (!this.resting)
            await this.round();
    }
    async retry() {
        this.wake((0, platform_js_1.now)());
        await this.round();
        await this.cluster.idle();
    }
    /** Asks once more for each claim, for as long as the cluster decides. A silent one gets at least `lastTry` milliseconds. */
    async flush(lastTry) {
        const ends = (0, platform_js_1.now)() + this.cluster.settleTimeout;
        await this.running;
        this.wake(Number.MAX_VALUE);
        await this.round(ends, () => Math.max((0, platform_js_1.now)() + Math.min(lastTry, this.patience), this.moved + this.patience));
    }
    wake(until) {
        for (const [unused, at] of this.later) {
            if (at > until)
                continue;
            this.later.delete(unused);
            this.due.add(unused);
        }
    }
    /** Sends those that are due, until one gets no decision. Without `deadline` each node is tried once. */
    async round(ends = (0, platform_js_1.now)() + ROUND, deadline) {
        if (this.due.size)
            this.running ??= this.sendAll(ends, deadline);
        await this.running;
    }
    async sendAll(ends, deadline) {
        // One first: an outage costs one request in each round, however many claims wait.
        for (let count = 1; this.due.size && (count === 1 || (0, platform_js_1.now)() < ends); count = AT_ONCE) {
            const some = [];
            for (const unused of this.due)
                if (some.push(unused) === count)
                    break;
            const until = deadline?.() ?? (0, platform_js_1.now)() + this.patience;
            const decided = await Promise.all(some.map((unused) => this.send(unused, until, !deadline)));
            if (decided.includes(false))
                break;
            if (count === 1)
                ends = Math.max(ends, (0, platform_js_1.now)() + ROUND); // a slow cluster still gets one batch
        }
        this.running = undefined;
        this.resting = this.due.size > 0;
        if (!this.size)
            retries_js_1.retries.delete(this);
    }
    /** Reports whether the cluster has decided. */
    async send(unused, deadline, oneRound) {
        try {
            if ((0, platform_js_1.now)() < this.oldUntil)
                this.inFormerWay(unused);
            else
                this.judge(unused, await this.abandonThroughProxy(unused, deadline, oneRound));
        }
        catch (e) {
            if ((0, backlog_js_1.isTemporary)(e) && !proxyLacksRoute(e)) {
                this.due.delete(unused);
                this.due.add(unused); // to the end, so that it cannot block the others
                return false;
            }
            if (proxyLacksRoute(e) || isOlder(e)) {
                this.oldUntil = (0, platform_js_1.now)() + OLD_FOR;
                this.inFormerWay(unused);
            }
            else {
                this.logDropped(unused, (0, warnings_js_1.messageOf)(e));
            }
        }
        this.due.delete(unused);
        this.moved = (0, platform_js_1.now)();
        return true;
    }
    /** Tells a proxy that lacks the route from one that has no node to send to, which may answer 404 as well. */
    async abandonThroughProxy({ body }, deadline, oneRound) {
        try {
            return await this.cluster.abandon(body, deadline, oneRound);
        }
        catch (e) {
            if (!proxyLacksRoute(e))
                throw e;
        }
        await this.cluster.reserveNothing(body.attemptId, deadline, oneRound).catch((e) => {
            if ((0, backlog_js_1.isTemporary)(e) || proxyLacksRoute(e))
                throw (0, errors_js_1.refused)("idempotency_unavailable", "the proxy reaches no node");
        });
        return this.cluster.abandon(body, deadline, oneRound); // the nodes may have returned just now
    }
    /** "No such claim" is final only once no try of the reserve can arrive any more. */
    judge(unused, { outcome, time }) {
        if (outcome !== "unclaimed")
            return;
        const { tries } = unused;
        if (tries.undated)
            tries.deadline = Math.max(tries.deadline, time + UNDATED);
        tries.undated = false;
        if (time <= tries.deadline)
            this.later.set(unused, (0, platform_js_1.now)() + tries.deadline - time + 1);
    }
    inFormerWay(unused) {
        this.cluster.background.start(unused.formerly().catch((e) => {
            if ((0, backlog_js_1.isTemporary)(e))
                this.logDropped(unused, (0, warnings_js_1.messageOf)(e)); // any other refusal says that the attempt holds no claim
        }));
    }
    logDropped({ body }, why) {
        (0, warnings_js_1.logError)(`${body.key} ran nothing, but may have been claimed and could not be given back (${why}): ${this.remedy}`);
    }
    report() {
        const keys = [...this.due, ...this.later.keys()].map(({ body }) => String(body.key));
        (0, warnings_js_1.logKeys)("these calls ran nothing, but may hold claims that are not given back when this process ends", keys, this.remedy);
    }
    get remedy() {
        return `if such a key becomes uncertain, check that this process is its holder, and settle it with onced resolve -n ${this.cluster.namespace}`;
    }
}
exports.GiveBacks = GiveBacks;
