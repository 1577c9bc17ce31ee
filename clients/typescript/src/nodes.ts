import { Refused, Told, refused } from "./errors.js";
import { bodyText } from "./jsontext.js";
import { Health, Leader } from "./leader.js";
import { Fetch, Reply, inBrowser, now, sleep } from "./platform.js";
import { isObject, kindOf } from "./tags.js";
import { version } from "./version.js";

const SHORTEST_TRY = 250; // ms; a try gets at least this, unless the call has less left
const FIRST_PAUSE = 50, LONGEST_PAUSE = 2000; // ms; pauses between rounds over all nodes are random, up to these limits
const LONGEST_PARKED = 20_000; // ms that one call may wait at a node, so that a node that disappears is noticed
const LEARN_AGAIN = 1000, LEARN_SELDOM = 30_000; // ms; the pause after a failed request for the members, and the longest: it doubles each time
const LEARN_TIMEOUT = 2000; // ms; of a request for the members
const ASK_TIMEOUT = 1000; // ms that an endpoint has to say whether it leads
const UNDECIDED = ["idempotency_unavailable", "overloaded", "internal"];
const NEVER_SENT = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "EHOSTUNREACH", "ENETUNREACH", "UND_ERR_CONNECT_TIMEOUT"];

/** A decoded 2xx answer of a node. */
export interface Answer {
  status: number;
  body: any;
  /** The body before it was parsed. */
  text: string;
  /** When the call was sent, by the monotonic clock: a lease counts from here. */
  sent: number;
}

/** The answer did not come from a node. */
export class Unreadable extends Error {}

/** A call, as it is sent in every try. */
export interface Request {
  op: string;
  body?: Record<string, unknown>;
  method?: string;
  version?: number;
  /**
   * When the call must be decided, and until when it may wait at a node for another attempt.
   */
  deadline: number;
  waitUntil?: number;
  /** Aborts the call. */
  signal?: AbortSignal;
}

const WITH_PATH = /^\s*(\w+:\/\/)?[^/,]*[^/,:]\/[^:]*$/; // one URL, even if its path has a comma

/** Parses a list of endpoints in the format of ONCED_ENDPOINTS. */
export const nodesOf = (text: string): string[] => text.split(",").map((part) => part.trim()).filter(Boolean);

/** Returns the endpoints in a URL, in a text that may have several with commas, or in a list of such. */
export function endpointsOf(given: unknown): string[] {
  if (typeof given === "string") return WITH_PATH.test(given) ? [given] : nodesOf(given).length ? nodesOf(given) : [""];
  if (given instanceof URL) return [given.href];
  if (Array.isArray(given) || given instanceof Set) return [...given].flatMap(endpointsOf);
  const hint = isObject(given) ? ": options come second, as in onced(endpoints, options)" : "";
  throw new TypeError(`endpoints: pass a text such as "http://127.0.0.1:4747", or an array of them, not ${kindOf(given)}${hint}`);
}

function parseEndpoint(text: string): string {
  const base = (text.includes("://") ? text : `http://${text}`).trim().replace(/\/+$/, "");
  let url: URL | undefined;
  try {
    url = new URL(base);
  } catch {
    // told below
  }
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.search || url.hash) {
    throw new TypeError(`${JSON.stringify(text)} is no base URL of a node, such as http://127.0.0.1:4747`);
  }
  return base;
}

/** Reports whether base is valid only on the machine itself, such as localhost. */
const onlyThere = (base: string) => /^(localhost|127\.\d+\.\d+\.\d+|0\.0\.0\.0|\[::1?\])$/.test(new URL(base).hostname);

/** Reports whether others on the network could read what is sent to base. */
const exposes = (base: string) => !base.startsWith("https:") && !onlyThere(base);

/**
 * Returns the endpoint of a node that another node has listed. Returns undefined if this client
 * cannot use the address, or must not trust it: another scheme could send the token over an
 * unencrypted connection.
 */
export function neighbour(node: string, address?: string): string | undefined {
  if (!address) return undefined;
  const { protocol } = new URL(node);
  try {
    const base = parseEndpoint(address.includes("://") ? address : `${protocol}//${address}`), url = new URL(base);
    return url.protocol !== protocol || url.pathname !== "/" || (onlyThere(base) && !onlyThere(node)) ? undefined : base;
  } catch {
    return undefined;
  }
}

/** Calls a cluster through any of its nodes. */
export class Nodes {
  private readonly given: string[];
  private endpoints: string[]; // and the discovered ones; the list is replaced and never changed
  private first: string; // the preferred node: it answered last
  private readonly leader: Leader;
  private follows: boolean; // only the list of members tells a node from a balancer, so wait for it
  private learnAt: number;
  private learnPause = LEARN_AGAIN;
  private membersTag?: string; // the Onced-Members of the answer after which the members were asked for
  /** The current request for the members, if there is one. */
  learning?: Promise<void>;
  private time?: { told: number; sent: number }; // the cluster's time, as known from its answers
  generation = 0; // of the cluster; it rises with each restore

  constructor(
    endpoints: string[], readonly namespace: string, private readonly token: (anew: boolean) => Promise<string | undefined>,
    secret: boolean, private readonly fetch: Fetch, private readonly tryTimeout: number, discovery = false,
    private readonly traceparent?: () => string | undefined,
  ) {
    this.given = this.endpoints = [...new Set(endpoints.map(parseEndpoint))];
    this.first = this.given[0];
    this.leader = new Leader(this.given, (node) => this.health(node).catch(() => ({ leads: false, took: ASK_TIMEOUT })));
    this.follows = !discovery;
    this.learnAt = discovery ? now() : Infinity;
    const open = secret && this.endpoints.find(exposes);
    if (open) throw new TypeError(`the token is not sent to ${open}, where everybody on the way could read it: use https, or no token`);
  }

  /**
   * Tries one node after another until one decides, and returns what accept returns for its
   * answer. Each try has the same attemptId or token, so a lost answer does no harm. Throws
   * `Refused` if nothing was done, or if that is not known (`applied`).
   */
  async call<T>(request: Request, accept: (answer: Answer) => T): Promise<T> {
    const at = Math.max(0, this.endpoints.indexOf(this.first));
    const usual = [...this.endpoints.slice(at), ...this.endpoints.slice(0, at)];
    const writes = request.method !== "GET", leader = writes ? this.leader.endpoint : undefined;
    const nodes = leader ? [leader, ...usual.filter((node) => node !== leader)] : usual;
    const later = nodes.map(() => 0);
    const { deadline, signal } = request;
    let place = 0, pause = FIRST_PAUSE, strange = 0, unknown = false, last: Refused | undefined;
    while (!signal?.aborted) {
      const node = nodes[place], left = deadline - now();
      const parked = Math.max(0, Math.min((request.waitUntil ?? 0) - now(), LONGEST_PARKED, left - Math.min(1000, left / 4)));
      let limit = Math.min(this.tryTimeout, left - parked);
      if (nodes.length > 1) limit = Math.min(limit, Math.max((left - parked) / 2, SHORTEST_TRY));
      try {
        const { reply, text, sent, late, token } = await this.send(node, request, Math.max(limit, 1) + parked, parked);
        if (Math.trunc(reply.status / 100) === 2) {
          const result = accept({ status: reply.status, body: parse(text), text, sent });
          this.decided(node, reply, writes, leader);
          const tag = reply.headers.get("Onced-Members") ?? "";
          if (tag !== this.membersTag && now() >= this.learnAt && new URL(node).pathname === "/") this.learning = this.learn(node, tag);
          return result;
        }
        const problem = problemOf(node, reply, text);
        if (!UNDECIDED.includes(problem.code)) {
          this.decided(node, reply, writes, leader);
          // The token's file may contain a new one.
          if (problem.code !== "unauthorized" || (await this.token(true)) === token) throw problem;
        }
        last = problem;
        if (!reply.headers.get("Onced-Node")) this.leader.shun(node);
        unknown ||= problem.applied !== "no";
        if (!late) later[place] = now() + problem.retryAfter;
      } catch (e) {
        if (e instanceof Refused) throw e;
        if (!signal?.aborted) this.leader.shun(node);
        const cause = (e as { cause?: { code?: string } }).cause ?? (e as { code?: string });
        unknown ||= !NEVER_SENT.includes(cause?.code ?? "");
        if (e instanceof Unreadable && ++strange >= nodes.length) {
          throw refused("idempotency_unavailable", `no endpoint is a node of onced, check the endpoints: ${e.message}`, { applied: "unknown", cause: e });
        }
        const aborted = signal?.aborted ? "the call was aborted" : "no answer in time";
        const why = (e as Error).name === "AbortError" ? aborted : cause?.code ?? (e as Error).message;
        last = refused("idempotency_unavailable", `no node decided in time; ${node}: ${why}`, { cause: e });
      }
      // A caller who leaves says nothing about the node, unless its time ran out while the node was silent.
      if (signal?.aborted && (parked || signal.reason?.name !== "TimeoutError")) break;
      this.leader.drop(node);
      if (this.first === node) this.first = usual[(usual.indexOf(node) + 1) % usual.length];
      const at = now(), next = later.findIndex((time, i) => i > place && time <= at);
      if (next >= 0) {
        place = next;
        continue;
      }
      place = later.indexOf(Math.min(...later));
      const rest = Math.random() * pause + Math.max(0, later[place] - at);
      pause = Math.min(2 * pause, LONGEST_PAUSE);
      if (at + rest >= deadline) break;
      await sleep(rest, signal);
    }
    last ??= refused("idempotency_unavailable", "no node decided in time");
    last.applied = unknown ? "unknown" : "no";
    throw last;
  }

  /** Waits for the requests about the nodes that are under way. */
  async idle(): Promise<void> {
    await this.learning;
    await this.leader.searching;
  }

  /** Keeps to a node that has decided a call, and looks for the leader if it is another. */
  private decided(node: string, reply: Reply, writes: boolean, followed?: string): void {
    if (node !== followed) this.first = node;
    const name = reply.headers.get("Onced-Node"), leader = reply.headers.get("Onced-Leader");
    if (!writes || !name || name === leader) return;
    this.leader.drop(node);
    if (leader && this.follows && node === this.first) this.leader.follow(node, leader);
  }

  private async health(node: string): Promise<Health> {
    const { reply, sent } = await this.send(node, { op: "/healthz", method: "GET", deadline: 0 }, ASK_TIMEOUT, 0);
    const name = reply.headers.get("Onced-Node");
    return { leads: reply.status === 200 && Boolean(name) && name === reply.headers.get("Onced-Leader"), took: now() - sent };
  }

  /** Asks a node that has just answered for the other nodes. */
  private async learn(node: string, tag: string): Promise<void> {
    this.membersTag = tag;
    this.learnAt = now() + this.learnPause;
    try {
      const { text, token } = await this.send(node, { op: "/v1/cluster", method: "GET", deadline: 0 }, LEARN_TIMEOUT, 0);
      const members = new Map<string, string>();
      for (const { id, httpAddress } of parse(text).nodes) {
        const base = neighbour(node, httpAddress);
        if (base && !(token && exposes(base))) members.set(base, id);
      }
      this.endpoints = [...new Set([...this.given, ...members.keys()])];
      this.leader.listed(members);
      this.learnAt = 0;
      this.learnPause = LEARN_AGAIN;
    } catch {
      this.membersTag = undefined; // keep the known members, and ask again
      this.learnPause = Math.min(2 * this.learnPause, LEARN_SELDOM);
    }
    this.follows = true;
  }

  private async send(node: string, request: Request, limit: number, parked: number): Promise<{ reply: Reply; text: string; sent: number; late: boolean; token?: string }> {
    const decide = limit - parked;
    const headers: Record<string, string> = {
      Accept: "application/json",
      // A little less than the timeout of the try, so that the node's own "no decision"
      // arrives.
      "Onced-Timeout": `${Math.max(1, Math.trunc(decide - Math.min(decide / 10, 500)))}ms`,
    };
    if (!inBrowser) headers["User-Agent"] = `onced-typescript/${version}`; // a page would need CORS to allow it
    const path = request.op.startsWith("/") ? request.op : `/v1/namespaces/${this.namespace}${request.op && "/"}${request.op}`;
    let body = request.body, until = "";
    if (request.op === "reserve" || request.op === "cancel") {
      if (this.time) until = headers["Onced-Deadline"] = new Date(this.time.told + request.deadline - this.time.sent + 1).toISOString();
      if (parked >= 1) body = { ...body, wait: `${Math.trunc(parked)}ms` };
    }
    const span = request.op === "reserve" && this.traceparent?.();
    if (span) headers.traceparent = span;
    if (body) headers["Content-Type"] = "application/json";
    if (request.version !== undefined) headers["If-Match"] = `"${request.version}"`;
    const token = await this.token(false);
    if (token) headers.Authorization = `Bearer ${token}`;
    const ends = new AbortController(), stop = () => ends.abort();
    // If the program was busy for longer than the timeout, an answer that has arrived is read
    // first.
    let timer = setTimeout(() => (timer = setTimeout(stop, 10)), limit);
    request.signal?.addEventListener("abort", stop);
    if (request.signal?.aborted) stop();
    try {
      const sent = now();
      const reply = await this.fetch(node + path, {
        method: request.method ?? "POST", headers, body: body && bodyText(body), signal: ends.signal, redirect: "manual",
      });
      const text = await reply.text(), told = reply.headers.get("Onced-Time") ?? "";
      this.hear(node, reply);
      const time = Date.parse(told);
      // If the call waited at the node, its log time is from long after the sending.
      if (time && (!parked || !this.time || this.time.told + now() - this.time.sent < time)) this.time = { told: time, sent };
      return { reply, text, sent, late: until !== "" && told > until, token };
    } finally {
      clearTimeout(timer);
      request.signal?.removeEventListener("abort", stop);
    }
  }

  /** Refuses the answer of a node that was left behind when its cluster was restored. */
  private hear(node: string, reply: Reply): void {
    const name = reply.headers.get("Onced-Node");
    if (!name) return; // from a proxy
    const told = Number(reply.headers.get("Onced-Generation") ?? 0);
    if (told < this.generation) {
      throw new Error(`${node} was left behind when the cluster was restored (generation ${told}, the cluster is at ${this.generation}): ` +
        "its answer does not count; stop it, and take it out of the endpoints");
    }
    this.generation = told;
    this.leader.heard(node, name);
  }
}

function parse(text: string): any {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    throw new Unreadable("an answer that is no JSON");
  }
}

/** Reads an answer that is not a 2xx. */
function problemOf(node: string, reply: Reply, text: string): Refused {
  let told: any;
  try {
    told = JSON.parse(text);
  } catch {
    // from a proxy
  }
  const after = reply.headers.get("Retry-After") ?? "";
  let retryAfter = /^\d+$/.test(after) ? 1000 * Number(after) : Math.max(0, Date.parse(after) - Date.now()) || 0;
  if (told?.code && told.status === reply.status) {
    retryAfter = told.retryAfterMs || retryAfter;
    return refused(told.code, told.detail ?? told.title, { applied: told.applied, retryAfter, record: told.record, key: told.key, verdict: told.verdict } as Told);
  }
  const strange = `${node} answered ${reply.status} (${reply.headers.get("Content-Type")}), and not as a node of onced does`;
  const code = ({ 413: "request_too_large", 401: "unauthorized", 403: "forbidden" } as Record<number, string>)[reply.status];
  if (code) return refused(code, strange);
  if (reply.status < 500 && reply.status !== 429) throw new Unreadable(strange);
  return refused("idempotency_unavailable", strange, { applied: "unknown", retryAfter });
}
