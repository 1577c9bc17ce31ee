import { now } from "./platform.js";

const FIRST_PAUSE = 1000, LONGEST_PAUSE = 30_000; // ms between searches; it doubles while they find nothing
const SHUN = 30_000; // ms for which an endpoint that gave no answer is not asked
const FORWARDED = 8; // writes that pass a follower before a search
const DETOUR = 5; // ms that the leader may be further away: replays are best at the nearest node
const SAMPLES = 5; // on a busy machine a single round trip says little

/** Whether an endpoint leads, and the milliseconds that it took to say so. */
export interface Health {
  leads: boolean;
  took: number;
}

/**
 * Finds the leader's endpoint, by the rules of docs/code/write-a-client.md. A write that goes there
 * saves the hop through a follower.
 */
export class Leader {
  /** Where writes go first. */
  endpoint?: string;
  /** The latest search. */
  searching?: Promise<void>;
  private members = new Map<string, string>(); // ids by endpoint, as the cluster lists them
  private readonly names = new Map<string, string>(); // ids by endpoint, as they answered last
  private readonly varies = new Set<string>(); // endpoints that have answered as different nodes
  private readonly shunned = new Map<string, number>(); // until when
  private forwarded = 0;
  private searchAt = 0;
  private pause = FIRST_PAUSE;

  constructor(private readonly given: string[], private readonly ask: (base: string) => Promise<Health>) {}

  /** Notes which node has answered at an endpoint. */
  heard(base: string, name: string): void {
    if ((this.names.get(base) ?? name) !== name) this.varies.add(base);
    this.names.set(base, name);
  }

  listed(members: Map<string, string>): void {
    this.members = members;
    if (this.endpoint && !this.usable(this.endpoint)) this.endpoint = undefined;
  }

  drop(base: string): void {
    if (this.endpoint === base) this.endpoint = undefined;
  }

  shun(base: string): void {
    this.shunned.set(base, now() + SHUN);
  }

  /** Counts a write that the preferred endpoint has forwarded, and starts a search if one is due. */
  follow(base: string, leader: string): void {
    if (++this.forwarded < FORWARDED || now() < this.searchAt || this.endpoint || this.balancer(base)) return;
    const { members } = this;
    // An address that the cluster does not list may be a balancer, which must not be bypassed.
    const peers = members.has(base) ? [...members.keys()].filter((other) => members.get(other) === leader) : this.given.filter((other) => !members.has(other));
    const candidates = peers.filter((other) => other !== base && this.usable(other));
    this.forwarded = 0;
    if (candidates.length) this.searching = this.search(base, candidates);
  }

  private async search(preferred: string, candidates: string[]): Promise<void> {
    this.searchAt = Infinity;
    for (const base of candidates) {
      if ((await this.leadsNearby(base, preferred)) && this.usable(base) && !this.balancer(preferred)) {
        [this.endpoint, this.pause] = [base, FIRST_PAUSE];
        break;
      }
    }
    [this.forwarded, this.searchAt] = [0, now() + this.pause];
    this.pause = Math.min(2 * this.pause, LONGEST_PAUSE);
  }

  private async leadsNearby(base: string, preferred: string): Promise<boolean> {
    let far = await this.ask(base), near = Infinity; // this one also connects
    for (let i = 0; i < SAMPLES && far.leads; i++) {
      near = Math.min(near, (await this.ask(preferred)).took);
      far = await this.ask(base);
      if (far.leads && far.took <= near + DETOUR) return true;
    }
    return false;
  }

  private balancer(base: string): boolean {
    return new URL(base).pathname !== "/" || (this.varies.has(base) && this.members.get(base) !== this.names.get(base));
  }

  private usable(base: string): boolean {
    const known = this.members.has(base) || this.given.includes(base);
    return known && !this.balancer(base) && (this.shunned.get(base) ?? 0) <= now();
  }
}
