import type { Cluster } from "../cluster.js";
/** What a guard needs to know of its namespace. */
export interface Policy {
    /** The caller rule: the guard's own, or "" if callers share their keys. */
    callerRule: string;
    epoch?: number;
    formerRules: string[];
    /** The bytes of a recorded response. */
    maxResponseBytes: number;
    /** A key whose lease has ended runs again. */
    rerunsOnLeaseExpiry: boolean;
}
/**
 * Keeps the last policy, so that replays go on without a quorum. An old one is safe: a reserve
 * names its epoch, and is refused if the caller rule has changed.
 */
export declare class PolicyCache {
    private readonly cluster;
    private readonly ownRule;
    private cached?;
    private fetching?;
    private fetchedAt;
    constructor(cluster: Cluster, ownRule: "none" | "function");
    get(): Promise<Policy>;
    /** Discards a policy that the cluster has called out of date. */
    invalidate(policy: Policy): void;
    /** Makes sure that the guard forms keys as its namespace says. Otherwise a retry could run again. */
    private fetchPolicyEnsuringCallerRule;
    /** Writes the guard's rule into a namespace that has none, unless another guard may serve without one. */
    private setCallerRuleIfUnset;
    private isNamespaceEmpty;
}
