"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.PolicyCache = void 0;
const errors_js_1 = require("../errors.js");
const platform_js_1 = require("../platform.js");
const responselimit_js_1 = require("../responselimit.js");
const MAX_POLICY_AGE = 30_000; // ms
const DO_NOT_MOVE = "Only a new service may take a namespace of its own. Do not move one that has served requests: its retries would run again";
/**
 * Keeps the last policy, so that replays go on without a quorum. An old one is safe: a reserve
 * names its epoch, and is refused if the caller rule has changed.
 */
class PolicyCache {
    constructor(cluster, ownRule) {
        this.cluster = cluster;
        this.ownRule = ownRule;
        this.fetchedAt = 0;
    }
    async get() {
        if (this.cached && (0, platform_js_1.now)() - this.fetchedAt < MAX_POLICY_AGE)
            return this.cached;
        if (!this.fetching) {
            this.fetching = this.fetchPolicyEnsuringCallerRule().then((policy) => (this.cached = policy)).finally(() => {
                this.fetching = undefined;
                this.fetchedAt = (0, platform_js_1.now)();
            });
            this.cluster.start(this.fetching);
        }
        return this.cached ?? this.fetching;
    }
    /** Discards a policy that the cluster has called out of date. */
    invalidate(policy) {
        if (this.cached === policy)
            this.cached = undefined;
    }
    /** Makes sure that the guard forms keys as its namespace says. Otherwise a retry could run again. */
    async fetchPolicyEnsuringCallerRule() {
        const { cluster, ownRule } = this;
        const { name, policy, callerEpoch, formerCallers } = await this.setCallerRuleIfUnset(await cluster.namespace());
        const callerRule = policy.caller ?? "", formerRules = formerCallers ?? [], command = `onced ns set ${name} --caller ${ownRule}`;
        const foreign = [callerRule, ...formerRules].find((other) => !["", "none", ownRule].includes(other)), differs = callerRule && callerRule !== ownRule;
        if (foreign) {
            cluster.warn(`namespace ${name} names records by the caller rule "${foreign}", so this service with "${ownRule}" would run their retries again. `
                + `Serve it by that rule while it has such records. ${DO_NOT_MOVE}`);
        }
        else if (differs) {
            cluster.warn(`namespace ${name} identifies callers by "${callerRule}", and this service by "${ownRule}". ${DO_NOT_MOVE}. `
                + `Serve it by the namespace's rule, or if all its guards can follow this one: ${command}`);
        }
        if (foreign || differs) {
            throw new errors_js_1.Refused("idempotency_unavailable", "the service and its namespace identify callers in different ways; nothing was run");
        }
        if (!callerRule)
            cluster.warn(`namespace ${name} has no caller rule, so callers share their keys. If no other guard depends on that: ${command}`);
        return {
            callerRule, formerRules, epoch: callerEpoch || undefined,
            maxResponseBytes: policy.maxResponseBytes ?? responselimit_js_1.DEFAULT_RESPONSE_BYTES, rerunsOnLeaseExpiry: policy.onLeaseExpiry === "rerun",
        };
    }
    /** Writes the guard's rule into a namespace that has none, unless another guard may serve without one. */
    async setCallerRuleIfUnset(namespace) {
        if (namespace.policy.caller || namespace.callerInUse)
            return namespace;
        try {
            // "none" would stop a gateway from comparing credentials, so it needs proof that there is none.
            if (this.ownRule === "none" && (namespace.callerInUse === undefined || !(await this.isNamespaceEmpty())))
                return namespace;
            return await this.cluster.namespace({ caller: this.ownRule }, namespace.version);
        }
        catch (e) {
            if (!["idempotency_stale_version", "forbidden"].includes(e.code))
                throw e;
            return this.cluster.namespace();
        }
    }
    isNamespaceEmpty() {
        return this.cluster.nodes.call({ op: "records?limit=1", method: "GET", deadline: (0, platform_js_1.now)() + this.cluster.budget }, ({ body }) => body.records?.length === 0 && !body.nextCursor);
    }
}
exports.PolicyCache = PolicyCache;
