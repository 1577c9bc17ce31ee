import type { Cluster, Namespace } from "../cluster.js";
import { Refused } from "../errors.js";
import { now } from "../platform.js";
import { DEFAULT_RESPONSE_BYTES } from "../responselimit.js";

const MAX_POLICY_AGE = 30_000; // ms
const DO_NOT_MOVE = "Only a new service may take a namespace of its own. Do not move one that has served requests: its retries would run again";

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
export class PolicyCache {
  private cached?: Policy;
  private fetching?: Promise<Policy>;
  private fetchedAt = 0;

  constructor(private readonly cluster: Cluster, private readonly ownRule: "none" | "function") {}

  async get(): Promise<Policy> {
    if (this.cached && now() - this.fetchedAt < MAX_POLICY_AGE) return this.cached;
    if (!this.fetching) {
      this.fetching = this.fetchPolicyEnsuringCallerRule().then((policy) => (this.cached = policy)).finally(() => {
        this.fetching = undefined;
        this.fetchedAt = now();
      });
      this.cluster.start(this.fetching);
    }
    return this.cached ?? this.fetching;
  }

  /** Discards a policy that the cluster has called out of date. */
  invalidate(policy: Policy): void {
    if (this.cached === policy) this.cached = undefined;
  }

  /** Makes sure that the guard forms keys as its namespace says. Otherwise a retry could run again. */
  private async fetchPolicyEnsuringCallerRule(): Promise<Policy> {
    const { cluster, ownRule } = this;
    const { name, policy, callerEpoch, formerCallers } = await this.setCallerRuleIfUnset(await cluster.namespace());
    const callerRule = policy.caller ?? "", formerRules = formerCallers ?? [], command = `onced ns set ${name} --caller ${ownRule}`;
    const foreign = [callerRule, ...formerRules].find((other) => !["", "none", ownRule].includes(other)), differs = callerRule && callerRule !== ownRule;
    if (foreign) {
      cluster.warn(`namespace ${name} names records by the caller rule "${foreign}", so this service with "${ownRule}" would run their retries again. `
        + `Serve it by that rule while it has such records. ${DO_NOT_MOVE}`);
    } else if (differs) {
      cluster.warn(`namespace ${name} identifies callers by "${callerRule}", and this service by "${ownRule}". ${DO_NOT_MOVE}. `
        + `Serve it by the namespace's rule, or if all its guards can follow this one: ${command}`);
    }
    if (foreign || differs) {
      throw new Refused("idempotency_unavailable", "the service and its namespace identify callers in different ways; nothing was run");
    }
    if (!callerRule) cluster.warn(`namespace ${name} has no caller rule, so callers share their keys. If no other guard depends on that: ${command}`);
    return {
      callerRule, formerRules, epoch: callerEpoch || undefined,
      maxResponseBytes: policy.maxResponseBytes ?? DEFAULT_RESPONSE_BYTES, rerunsOnLeaseExpiry: policy.onLeaseExpiry === "rerun",
    };
  }

  /** Writes the guard's rule into a namespace that has none, unless another guard may serve without one. */
  private async setCallerRuleIfUnset(namespace: Namespace): Promise<Namespace> {
    if (namespace.policy.caller || namespace.callerInUse) return namespace;
    try {
      // "none" would stop a gateway from comparing credentials, so it needs proof that there is none.
      if (this.ownRule === "none" && (namespace.callerInUse === undefined || !(await this.isNamespaceEmpty()))) return namespace;
      return await this.cluster.namespace({ caller: this.ownRule }, namespace.version);
    } catch (e) {
      if (!["idempotency_stale_version", "forbidden"].includes((e as Refused).code)) throw e;
      return this.cluster.namespace();
    }
  }

  private isNamespaceEmpty(): Promise<boolean> {
    return this.cluster.nodes.call({ op: "records?limit=1", method: "GET", deadline: now() + this.cluster.budget }, ({ body }) => body.records?.length === 0 && !body.nextCursor);
  }
}
