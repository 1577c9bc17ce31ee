import { now } from "./platform.js";

const FIRST_PAUSE = 1000, MAX_PAUSE = 30_000; // ms between searches; it doubles while they find nothing
const SKIP_SILENT_FOR = 30_000; // ms for which an endpoint that gave no response is not asked
const FORWARDED_WRITES_BEFORE_SEARCH = 8; // writes that pass a follower before a search
const MAX_EXTRA_LATENCY = 5; // ms that the leader may be further away: replays are best at the nearest node
const LATENCY_SAMPLES = 5; // on a busy machine a single round trip says little

/** Whether an endpoint leads, and the milliseconds that it took to say so. */
export interface Health {
  leads: boolean;
  took: number;
}

/**
 * Finds the leader's endpoint, by the rules of clients/TUNING.md. A write that goes there
 * saves the hop through a follower.
 */
export class Leader {
  /** Where writes go first. */
  endpoint?: string;
  /** The latest search. */
  searching?: Promise<void>;
  private members = new Map<string, string>(); // ids by endpoint, as the cluster lists them
  private readonly nodeIds = new Map<string, string>(); // ids by endpoint, as they answered last
  private readonly multiNodeEndpoints = new Set<string>(); // endpoints that have answered as different nodes
  private readonly skippedUntil = new Map<string, number>(); // until when
  private forwardedWrites = 0;
  private nextSearchAt = 0;
  private pause = FIRST_PAUSE;

  constructor(private readonly configuredEndpoints: string[], private readonly pingEndpoint: (base: string) => Promise<Health>) {}

  /** Notes which node has answered at an endpoint. */
  heard(base: string, name: string): void {
    if ((this.nodeIds.get(base) ?? name) !== name) this.multiNodeEndpoints.add(base);
    this.nodeIds.set(base, name);
  }

  listed(members: Map<string, string>): void {
    this.members = members;
    if (this.endpoint && !this.isUsableAsLeaderEndpoint(this.endpoint)) this.endpoint = undefined;
  }

  drop(base: string): void {
    if (this.endpoint === base) this.endpoint = undefined;
  }

  shun(base: string): void {
    this.skippedUntil.set(base, now() + SKIP_SILENT_FOR);
  }

  /** Counts a write that the preferred endpoint has forwarded, and starts a search if one is due. */
  follow(base: string, leader: string): void {
    if (++this.forwardedWrites < FORWARDED_WRITES_BEFORE_SEARCH || now() < this.nextSearchAt || this.endpoint || this.isLoadBalancer(base)) return;
    const { members } = this;
    // An address that the cluster does not list may be a balancer, which must not be bypassed.
    const peers = members.has(base) ? [...members.keys()].filter((other) => members.get(other) === leader) : this.configuredEndpoints.filter((other) => !members.has(other));
    const candidates = peers.filter((other) => other !== base && this.isUsableAsLeaderEndpoint(other));
    this.forwardedWrites = 0;
    if (candidates.length) this.searching = this.searchForLeader(base, candidates);
  }

  private async searchForLeader(preferred: string, candidates: string[]): Promise<void> {
    this.nextSearchAt = Infinity;
    for (const base of candidates) {
      if ((await this.isLowLatencyLeader(base, preferred)) && this.isUsableAsLeaderEndpoint(base) && !this.isLoadBalancer(preferred)) {
        [this.endpoint, this.pause] = [base, FIRST_PAUSE];
        break;
      }
    }
    [this.forwardedWrites, this.nextSearchAt] = [0, now() + this.pause];
    this.pause = Math.min(2 * this.pause, MAX_PAUSE);
  }

  private async isLowLatencyLeader(base: string, preferred: string): Promise<boolean> {
    let far = await this.pingEndpoint(base), near = Infinity; // this one also connects
    for (let i = 0; i < LATENCY_SAMPLES && far.leads; i++) {
      near = Math.min(near, (await this.pingEndpoint(preferred)).took);
      far = await this.pingEndpoint(base);
      if (far.leads && far.took <= near + MAX_EXTRA_LATENCY) return true;
    }
    return false;
  }

  private isLoadBalancer(base: string): boolean {
    return new URL(base).pathname !== "/" || (this.multiNodeEndpoints.has(base) && this.members.get(base) !== this.nodeIds.get(base));
  }

  private isUsableAsLeaderEndpoint(base: string): boolean {
    const known = this.members.has(base) || this.configuredEndpoints.includes(base);
    return known && !this.isLoadBalancer(base) && (this.skippedUntil.get(base) ?? 0) <= now();
  }
}
