import type { Cluster, Namespace } from "../cluster.js";
import { Refused } from "../errors.js";
import { now } from "../platform.js";

const POLICY_AGE = 30_000; // ms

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
export class Policies {
  private known?: Policy;
  private asking?: Promise<Policy>;
  private asked = 0;

  constructor(private readonly cluster: Cluster, private readonly own: "none" | "function") {}

  async get(): Promise<Policy> {
    if (this.known && now() - this.asked < POLICY_AGE) return this.known;
    if (!this.asking) {
      this.asking = this.agree().then((policy) => (this.known = policy)).finally(() => {
        this.asking = undefined;
        this.asked = now();
      });
      this.cluster.start(this.asking);
    }
    return this.known ?? this.asking;
  }

  /** Discards a policy that the cluster has called out of date. */
  forget(policy: Policy): void {
    if (this.known === policy) this.known = undefined;
  }

  /** Makes sure that the guard forms keys as its namespace says. Otherwise a retry could run again. */
  private async agree(): Promise<Policy> {
    const { cluster, own } = this;
    const { name, policy, callerEpoch, formerCallers } = await this.propose(await cluster.namespace());
    const rule = policy.caller ?? "", formers = formerCallers ?? [], command = `onced ns set ${name} --caller ${own}`;
    const foreign = [rule, ...formers].find((other) => !["", "none", own].includes(other)), differs = rule && rule !== own;
    if (foreign) {
      cluster.warn(`namespace ${name} names records by the caller rule "${foreign}", so this service with "${own}" would run their retries again. `
        + "Serve it by that rule while it has such records, or use another namespace");
    }
    if (differs && !foreign) cluster.warn(`namespace ${name} identifies callers by "${rule}", and this service by "${own}": use another namespace, or ${command}`);
    if (foreign || differs) {
      throw new Refused("idempotency_unavailable", "the service and its namespace identify callers in different ways; nothing was run");
    }
    if (!rule) cluster.warn(`namespace ${name} has no caller rule, so callers share their keys. If no other guard depends on that: ${command}`);
    return { rule, formers, epoch: callerEpoch || undefined, limit: policy.maxResponseBytes || 1 << 16, reruns: policy.onLeaseExpiry === "rerun" };
  }

  /** Writes the guard's rule into a namespace that has none, unless another guard may serve without one. */
  private async propose(told: Namespace): Promise<Namespace> {
    if (told.policy.caller || told.callerInUse) return told;
    try {
      // "none" would stop a gateway from comparing credentials, so it needs proof that there is none.
      if (this.own === "none" && (told.callerInUse === undefined || !(await this.empty()))) return told;
      return await this.cluster.namespace({ caller: this.own }, told.version);
    } catch (e) {
      if (!["idempotency_stale_version", "forbidden"].includes((e as Refused).code)) throw e;
      return this.cluster.namespace();
    }
  }

  private empty(): Promise<boolean> {
    return this.cluster.nodes.call({ op: "records?limit=1", method: "GET", deadline: now() + this.cluster.budget }, ({ body }) => body.records?.length === 0 && !body.nextCursor);
  }
}
