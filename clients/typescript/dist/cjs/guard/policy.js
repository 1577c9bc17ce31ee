"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Policies = void 0;
const errors_js_1 = require("../errors.js");
const platform_js_1 = require("../platform.js");
const POLICY_AGE = 30_000; // ms
/**
 * Keeps the last policy, so that replays go on without a quorum. An old one is safe: a reserve
 * names its epoch, and is refused if the caller rule has changed.
 */
class Policies {
    constructor(cluster, own) {
        this.cluster = cluster;
        this.own = own;
        this.asked = 0;
    }
    async get() {
        if (this.known && (0, platform_js_1.now)() - this.asked < POLICY_AGE)
            return this.known;
        if (!this.asking) {
            this.asking = this.agree().then((policy) => (this.known = policy)).finally(() => {
                this.asking = undefined;
                this.asked = (0, platform_js_1.now)();
            });
            this.cluster.start(this.asking);
        }
        return this.known ?? this.asking;
    }
    /** Discards a policy that the cluster has called out of date. */
    forget(policy) {
        if (this.known === policy)
            this.known = undefined;
    }
    /** Makes sure that the guard forms keys as its namespace says. Otherwise a retry could run again. */
    async agree() {
        const { cluster, own } = this;
        const { name, policy, callerEpoch, formerCallers } = await this.propose(await cluster.namespace());
        const rule = policy.caller ?? "", formers = formerCallers ?? [], command = `onced ns set ${name} --caller ${own}`;
        const foreign = [rule, ...formers].find((other) => !["", "none", own].includes(other)), differs = rule && rule !== own;
        if (foreign) {
            cluster.warn(`namespace ${name} names records by the caller rule "${foreign}", so this service with "${own}" would run their retries again. `
                + "Serve it by that rule while it has such records, or use another namespace");
        }
        if (differs && !foreign)
            cluster.warn(`namespace ${name} identifies callers by "${rule}", and this service by "${own}": use another namespace, or ${command}`);
        if (foreign || differs) {
            throw new errors_js_1.Refused("idempotency_unavailable", "the service and its namespace identify callers in different ways; nothing was run");
        }
        if (!rule)
            cluster.warn(`namespace ${name} has no caller rule, so callers share their keys. If no other guard depends on that: ${command}`);
        return { rule, formers, epoch: callerEpoch || undefined, limit: policy.maxResponseBytes || 1 << 16, reruns: policy.onLeaseExpiry === "rerun" };
    }
    /** Writes the guard's rule into a namespace that has none, unless another guard may serve without one. */
    async propose(told) {
        if (told.policy.caller || told.callerInUse)
            return told;
        try {
            // "none" would stop a gateway from comparing credentials, so it needs proof that there is none.
            if (this.own === "none" && (told.callerInUse === undefined || !(await this.empty())))
                return told;
            return await this.cluster.namespace({ caller: this.own }, told.version);
        }
        catch (e) {
            if (!["idempotency_stale_version", "forbidden"].includes(e.code))
                throw e;
            return this.cluster.namespace();
        }
    }
    empty() {
        return this.cluster.nodes.call({ op: "records?limit=1", method: "GET", deadline: (0, platform_js_1.now)() + this.cluster.budget }, ({ body }) => body.records?.length === 0 && !body.nextCursor);
    }
}
exports.Policies = Policies;
