import type { Cluster } from "../cluster.js";
/** What a guard needs to know of its namespace. */
export interface Policy {
    /** The caller rule: the guard's own, or "" if callers share their keys. */
    rule: string;
    epoch?: number;
    formers: string[];
    /** The bytes of a recorded answer. */
    limit: number;
    /** A key whose lease has ended runs again. */
    reruns: boolean;
}
/**
 * Keeps the last policy, so that replays go on without a quorum. An old one is safe: a reserve
 * names its epoch, and is refused if the caller rule has changed.
 */
export declare class Policies {
    private readonly cluster;
    private readonly own;
    private known?;
    private asking?;
    private asked;
    constructor(cluster: Cluster, own: "none" | "function");
    get(): Promise<Policy>;
    /** Discards a policy that the cluster has called out of date. */
    forget(policy: Policy): void;
    /** Makes sure that the guard forms keys as its namespace says. Otherwise a retry could run again. */
    private agree;
    /** Writes the guard's rule into a namespace that has none, unless another guard may serve without one. */
    private propose;
    private empty;
}
