// The endpoints of a client: those that it was given, and those that the cluster lists.
import { exposes, neighbour } from "./endpoints.js";
import { now } from "./platform.js";
import type { NodeResponse } from "./protocol.js";

const FIRST_PAUSE = 1000, MAX_PAUSE = 30_000; // ms after a failed request for the members; it doubles each time
const TIMEOUT = 2000; // ms; of a request for the members, and of a health check
const REACHABLE_FOR = 2000; // ms for which a response shows that an address can be reached
const HEALTH_CHECK_INTERVAL = 500; // ms between the health checks of one address

/** Sends a GET. */
export type SendGet = (endpoint: string, path: string, timeout: number) => Promise<NodeResponse>;

/**
 * A listed address may be out of reach, for example behind a balancer and a firewall. So a call
 * fails over to one only if it has just responded, if need be to a health check in the background.
 */
export class Discovery {
  /** The given endpoints, then the listed ones. The list is replaced and never changed. */
  all: string[];
  /** Whether the members have been asked for, or never will be. */
  asked: boolean;
  private membersRequest?: Promise<void>;
  private nextFetchAt: number;
  private pause = FIRST_PAUSE;
  private membersTag?: string; // the Onced-Members of the response after which the members were learned
  private readonly lastResponseAt = new Map<string, number>(); // when an address last responded, unless it has failed since
  private readonly healthChecks = new Map<string, { began: number; running?: Promise<void> }>();
  private anyReachable?: { promise: Promise<void>; resolve(): void };

  constructor(
    private readonly configuredEndpoints: string[], enabled: boolean, private readonly hasApiToken: boolean,
    private readonly sendGet: SendGet, private readonly onMembers: (members: Map<string, string>) => void,
  ) {
    this.all = configuredEndpoints;
    this.asked = !enabled;
    this.nextFetchAt = enabled ? -Infinity : Infinity;
  }

  responded(endpoint: string): void {
    this.lastResponseAt.set(endpoint, now());
  }

  failed(endpoint: string): void {
    this.lastResponseAt.delete(endpoint);
  }

  /** Returns the endpoints that a call which began at `began` may wait for, in a circle from `first`. */
  usable(first: string, began: number): string[] {
    const at = Math.max(0, this.all.indexOf(first));
    return [...this.all.slice(at), ...this.all.slice(0, at)].filter((endpoint) => this.isConfiguredOrRecentlySeen(endpoint, began));
  }

  private isConfiguredOrRecentlySeen(endpoint: string, began: number): boolean {
    return this.configuredEndpoints.includes(endpoint) || (this.lastResponseAt.get(endpoint) ?? -Infinity) >= began - REACHABLE_FOR;
  }

  /** Checks the other addresses. While checks run, it returns a promise for the first success, or for the end of all. */
  checkOthers(began: number): Promise<void> | undefined {
    for (const endpoint of this.all) {
      const last = this.healthChecks.get(endpoint);
      if (this.isConfiguredOrRecentlySeen(endpoint, began) || last?.running || (last && now() - last.began < HEALTH_CHECK_INTERVAL)) continue;
      this.healthChecks.set(endpoint, { began: now(), running: this.pingAndNoteIfReachable(endpoint) });
    }
    if (!this.runningHealthChecks().length) return undefined;
    if (!this.anyReachable) {
      let resolve!: () => void;
      this.anyReachable = { promise: new Promise((done) => (resolve = done)), resolve };
    }
    return this.anyReachable.promise;
  }

  private runningHealthChecks(): Promise<void>[] {
    return [...this.healthChecks.values()].flatMap(({ running }) => running ?? []);
  }

  private async pingAndNoteIfReachable(endpoint: string): Promise<void> {
    const reached = await this.sendGet(endpoint, "/healthz", TIMEOUT).then(({ status, head }) => status === 200 || head.node !== "", () => false);
    if (reached) this.responded(endpoint);
    this.healthChecks.get(endpoint)!.running = undefined;
    if (!reached && this.runningHealthChecks().length) return;
    this.anyReachable?.resolve();
    this.anyReachable = undefined;
  }

  /** Asks a node that has just decided a call for the members, if they have changed. */
  refresh(endpoint: string, tag: string): void {
    if (tag !== this.membersTag && now() >= this.nextFetchAt && !/\/\/.*\//.test(endpoint)) this.membersRequest = this.refreshMemberEndpoints(endpoint, tag);
  }

  private async refreshMemberEndpoints(endpoint: string, tag: string): Promise<void> {
    this.nextFetchAt = now() + TIMEOUT + this.pause; // an edge runtime may drop the request without a trace
    try {
      const members = new Map<string, string>(), { body } = await this.sendGet(endpoint, "/v1/cluster", TIMEOUT);
      for (const { id, httpAddress } of (body as { nodes: { id: string; httpAddress?: string }[] }).nodes) {
        const other = neighbour(endpoint, httpAddress);
        if (other && !(this.hasApiToken && exposes(other))) members.set(other, id);
      }
      this.all = [...new Set([...this.configuredEndpoints, ...members.keys()])];
      this.onMembers(members);
      [this.membersTag, this.nextFetchAt, this.pause] = [tag, -Infinity, FIRST_PAUSE];
    } catch {
      this.nextFetchAt = now() + this.pause; // keep the known members, and ask again
      this.pause = Math.min(2 * this.pause, MAX_PAUSE);
    }
    this.asked = true;
  }

  /** Waits for the requests that are in flight. */
  async idle(): Promise<void> {
    await Promise.all([this.membersRequest, ...this.runningHealthChecks()]);
  }
}
