// The endpoints of a client: those that it was given, and those that the cluster lists.
import { exposes, neighbour } from "./endpoints.js";
import { now } from "./platform.js";
import type { NodeResponse } from "./protocol.js";

const FIRST_PAUSE = 1000, LONGEST_PAUSE = 30_000; // ms after a failed request for the members; it doubles each time
const TIMEOUT = 2000; // ms; of a request for the members, and of a health check
const FRESH = 2000; // ms for which a response shows that an address can be reached
const RECHECK = 500; // ms between the health checks of one address

/** Sends a GET. */
export type Ask = (base: string, path: string, timeout: number) => Promise<NodeResponse>;

/**
 * A listed address may be out of reach, for example behind a balancer and a firewall. So a call
 * fails over to one only if it has just responded, if need be to a health check in the background.
 */
export class Discovery {
  /** The given endpoints, then the listed ones. The list is replaced and never changed. */
  all: string[];
  /** Whether the members have been asked for, or never will be. */
  asked: boolean;
  private learning?: Promise<void>;
  private learnAt: number;
  private pause = FIRST_PAUSE;
  private tag?: string; // the Onced-Members of the response after which the members were learned
  private readonly heard = new Map<string, number>(); // when an address last responded, unless it has failed since
  private readonly checks = new Map<string, { began: number; running?: Promise<void> }>();
  private found?: { promise: Promise<void>; resolve(): void };

  constructor(
    private readonly given: string[], enabled: boolean, private readonly secret: boolean,
    private readonly ask: Ask, private readonly listed: (members: Map<string, string>) => void,
  ) {
    this.all = given;
    this.asked = !enabled;
    this.learnAt = enabled ? -Infinity : Infinity;
  }

  responded(base: string): void {
    this.heard.set(base, now());
  }

  failed(base: string): void {
    this.heard.delete(base);
  }

  /** Returns the endpoints that a call which began at `began` may wait for, in a circle from `first`. */
  usable(first: string, began: number): string[] {
    const at = Math.max(0, this.all.indexOf(first));
    return [...this.all.slice(at), ...this.all.slice(0, at)].filter((base) => this.reachable(base, began));
  }

  private reachable(base: string, began: number): boolean {
    return this.given.includes(base) || (this.heard.get(base) ?? -Infinity) >= began - FRESH;
  }

  /** Checks the other addresses. While checks run, it returns a promise for the first success, or for the end of all. */
  checkOthers(began: number): Promise<void> | undefined {
    for (const base of this.all) {
      const last = this.checks.get(base);
      if (this.reachable(base, began) || last?.running || (last && now() - last.began < RECHECK)) continue;
      this.checks.set(base, { began: now(), running: this.check(base) });
    }
    if (!this.running().length) return undefined;
    if (!this.found) {
      let resolve!: () => void;
      this.found = { promise: new Promise((done) => (resolve = done)), resolve };
    }
    return this.found.promise;
  }

  private running(): Promise<void>[] {
    return [...this.checks.values()].flatMap(({ running }) => running ?? []);
  }

  private async check(base: string): Promise<void> {
    const reached = await this.ask(base, "/healthz", TIMEOUT).then(({ status, head }) => status === 200 || head.node !== "", () => false);
    if (reached) this.responded(base);
    this.checks.get(base)!.running = undefined;
    if (!reached && this.running().length) return;
    this.found?.resolve();
    this.found = undefined;
  }

  /** Asks a node that has just decided a call for the members, if they have changed. */
  refresh(base: string, tag: string): void {
    if (tag !== this.tag && now() >= this.learnAt && !/\/\/.*\//.test(base)) this.learning = this.learn(base, tag);
  }

  private async learn(base: string, tag: string): Promise<void> {
    this.learnAt = now() + TIMEOUT + this.pause; // an edge runtime may drop the request without a trace
    try {
      const members = new Map<string, string>(), { body } = await this.ask(base, "/v1/cluster", TIMEOUT);
      for (const { id, httpAddress } of (body as { nodes: { id: string; httpAddress?: string }[] }).nodes) {
        const other = neighbour(base, httpAddress);
        if (other && !(this.secret && exposes(other))) members.set(other, id);
      }
      this.all = [...new Set([...this.given, ...members.keys()])];
      this.listed(members);
      [this.tag, this.learnAt, this.pause] = [tag, -Infinity, FIRST_PAUSE];
    } catch {
      this.learnAt = now() + this.pause; // keep the known members, and ask again
      this.pause = Math.min(2 * this.pause, LONGEST_PAUSE);
    }
    this.asked = true;
  }

  /** Waits for the requests that are in flight. */
  async idle(): Promise<void> {
    await Promise.all([this.learning, ...this.running()]);
  }
}
