import { Connections } from "./connections.js";
import { Discovery } from "./discovery.js";
import { exposes } from "./endpoints.js";
import { Refused, Told, refused } from "./errors.js";
import { bodyText } from "./jsontext.js";
import type { Try } from "./lane.js";
import { Health, Leader } from "./leader.js";
import { now, sleep } from "./platform.js";
import { Head, NodeResponse, Protocol, WrongCluster } from "./protocol.js";
import type { Token } from "./token.js";
import { BadFile, NotSent, Transport } from "./transport.js";

const SHORTEST_TRY = 250; // ms; a try gets at least this, unless the call has less left
const CONNECT_TIMEOUT = 1000; // ms, if there is another node to try; it doubles with each round
const FIRST_PAUSE = 50, LONGEST_PAUSE = 2000; // ms; pauses between rounds over all nodes are random, up to these limits
const CHECK_PATIENCE = 250; // ms that a call waits for a discovered address to respond, before its next round
const LONGEST_PARKED = 20_000; // ms that one call may wait at a node, so that a node that disappears is noticed
const ASK_TIMEOUT = 1000; // ms that an endpoint has to say whether it leads
const UNDECIDED = ["idempotency_unavailable", "overloaded", "internal", "wrong_cluster"];
const NEVER_SENT = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "EHOSTUNREACH", "ENETUNREACH", "UND_ERR_CONNECT_TIMEOUT", "EMFILE", "ConnectionRefused"];
const UNTRUSTED = [ // the handshake has failed, so nothing was sent either
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE", "UNABLE_TO_GET_ISSUER_CERT_LOCALLY", "SELF_SIGNED_CERT_IN_CHAIN", "DEPTH_ZERO_SELF_SIGNED_CERT",
  "CERT_SIGNATURE_FAILURE", "CERT_HAS_EXPIRED", "CERT_NOT_YET_VALID", "ERR_TLS_CERT_ALTNAME_INVALID",
];

/** A decoded 2xx answer of a node. */
export interface Answer extends Pick<NodeResponse, "status" | "text" | "sent"> {
  body: any;
  head?: Head;
}

/** What is known of the tries of one attempt's reserve that may still be applied. */
export class Unanswered {
  any = false;
  /** The latest of their deadlines, in milliseconds of the cluster's time. */
  deadline = -Infinity;
  /** One had no deadline. */
  undated = false;
  /** Is resolved when their requests have ended. */
  underWay?: Promise<unknown>;

  add(notAfter?: string): void {
    this.any = true;
    if (notAfter) this.deadline = Math.max(this.deadline, Date.parse(notAfter));
    else this.undated = true;
  }

  outlived(request: Promise<unknown>): void {
    this.underWay = Promise.allSettled([this.underWay, request]).then(() => undefined);
  }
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
  /** Each node is tried only once, and no request outlives the call. */
  oneRound?: boolean;
  /** Is told of the tries that get no decision. */
  unanswered?: Unanswered;
}

export interface Settings {
  endpoints: string[];
  namespace: string;
  token?: Token;
  transport: Transport;
  /** Reports whether concurrent tries are joined. */
  batches: () => boolean;
  maxConnections: number;
  tryTimeout: number;
  discovery: boolean;
  lineage?: string;
  traceparent?: () => string | undefined;
}

/** What the failed tries of a call have shown. */
class Failures {
  /** When each node that was tried may be asked again. */
  readonly later = new Map<string, number>();
  /** The nodes of this round. */
  readonly tried = new Set<string>();
  rounds = 0;
  strange = 0;
  /** A node may have applied the call. */
  unknown = false;
  last?: Refused;
  wrongCluster?: Refused;
  /** `last` names a wrong file or certificate, which explains more than a later timeout. */
  misconfigured = false;

  error(): Refused {
    // Another cluster at an endpoint says more than the silence of the rest.
    const error = this.wrongCluster ?? this.last ?? refused("idempotency_unavailable", "no node decided in time");
    error.applied = this.unknown ? "unknown" : "no";
    return error;
  }
}

/** Calls a cluster through any of its nodes. */
export class Nodes {
  readonly namespace: string;
  private readonly given: string[];
  private first: string; // the preferred node: it answered last
  private readonly protocol: Protocol;
  private readonly discovery: Discovery;
  private readonly leader: Leader;
  private readonly connections = new Map<string, Connections>();

  constructor(private readonly settings: Settings) {
    const { endpoints, namespace, token, transport, lineage, discovery } = settings;
    const open = token && endpoints.find(exposes);
    if (open) throw new TypeError(`the token is not sent to ${open}, where everybody on the way could read it: use https, or no token`);
    [this.namespace, this.given, this.first] = [namespace, endpoints, endpoints[0]];
    this.protocol = new Protocol(transport, encodeURIComponent(namespace), lineage); // a node says what is wrong with a name
    this.leader = new Leader(this.given, (node) => this.health(node).catch(() => ({ leads: false, took: ASK_TIMEOUT })));
    this.discovery = new Discovery(endpoints, discovery, Boolean(token), (node, path, limit) => this.ask(node, path, limit), (members) => {
      this.leader.listed(members);
      if (!this.discovery.all.includes(this.first)) this.first = endpoints[0];
    });
  }

  /** Of the cluster. It rises with each restore. */
  get generation(): number {
    return this.protocol.generation;
  }

  /**
   * Tries one node after another until one decides, and returns what accept returns for its
   * answer. Each try has the same attemptId or token, so a lost answer does no harm. Throws
   * `Refused` if nothing was done, or if that is not known (`applied`).
   */
  async call<T>(request: Request, accept: (answer: Answer) => T): Promise<T> {
    const { signal } = request, { first } = this, began = now();
    const writes = request.method !== "GET", leader = writes ? this.leader.endpoint : undefined;
    let node: string | undefined = leader ?? first, failures: Failures | undefined;
    while (node && !signal?.aborted) {
      let message: Try | undefined;
      try {
        const token = this.settings.token && (await this.settings.token.get());
        message = this.tryOf(request, token, failures?.rounds ?? 0);
        const response = await this.connectionsTo(node).exchange(message), { status, head } = response;
        if (status >= 200 && status < 300) {
          if (response.body === undefined) throw new Unreadable("the response is not JSON");
          const result = accept(response);
          this.settings.token?.accepted?.(token);
          this.decided(node, head, writes, leader);
          this.discovery.refresh(node, head.members);
          return result;
        }
        const problem = problemOf(node, response);
        if (!UNDECIDED.includes(problem.code)) {
          this.decided(node, head, writes, leader);
          if (status === 409) this.discovery.refresh(node, head.members);
          if (problem.code !== "unauthorized" || !(await this.settings.token?.refused?.(token))) throw problem;
        }
        if (!head.node) this.leader.shun(node);
        failures ??= new Failures();
        failures.last = problem;
        failures.unknown ||= problem.applied !== "no" && !["wrong_cluster", "unauthorized"].includes(problem.code);
        failures.later.set(node, message.notAfter && head.time > message.notAfter ? 0 : now() + problem.retryAfter);
      } catch (e) {
        if (e instanceof Refused) throw e;
        if (e instanceof Unreadable) request.unanswered?.add(message?.notAfter); // noResponse may end the call
        this.noResponse(node, e as Error, (failures ??= new Failures()), signal);
      }
      if (message && failures.unknown) request.unanswered?.add(message.notAfter);
      // A caller who leaves says nothing about the node, unless its time ran out while the node was silent.
      if (signal?.aborted && (message?.parked || signal.reason?.name !== "TimeoutError")) break;
      this.leader.drop(node);
      if (this.first === node) this.first = this.discovery.usable(node, began).find((other) => other !== node) ?? this.given[0];
      failures.tried.add(node);
      node = await this.next(request, failures, first, began);
    }
    throw (failures ?? new Failures()).error();
  }

  /** Waits for the requests about the nodes that are under way. */
  async idle(): Promise<void> {
    await this.discovery.idle();
    await this.leader.searching;
  }

  private tryOf({ op, method = "POST", body, version, deadline, waitUntil = 0, signal, oneRound, unanswered }: Request, token: string | undefined, rounds: number): Try {
    const at = now(), left = deadline - at, several = this.discovery.all.length > 1;
    const parked = Math.trunc(Math.max(0, Math.min(waitUntil - at, LONGEST_PARKED, left - Math.min(1000, left / 4))));
    let limit = Math.min(this.settings.tryTimeout, left - parked);
    if (several) limit = Math.min(limit, Math.max((left - parked) / 2, SHORTEST_TRY));
    return {
      op, method, body: body && bodyText(body), token, version, parked, limit: Math.max(limit, 1), deadline, signal, background: oneRound, watcher: unanswered,
      notAfter: op === "reserve" || op === "cancel" ? this.protocol.clusterTime(deadline) : undefined,
      traceparent: op === "reserve" ? this.settings.traceparent?.() : undefined,
      connectTimeout: several ? CONNECT_TIMEOUT * 2 ** Math.min(rounds, 5) : undefined,
    };
  }

  /** Notes a try that got no response from a node of this cluster. Throws if no endpoint is a node. */
  private noResponse(node: string, error: Error, failures: Failures, signal?: AbortSignal): void {
    if (!signal?.aborted) {
      this.leader.shun(node);
      this.discovery.failed(node);
    }
    failures.later.set(node, 0);
    if (error instanceof WrongCluster) {
      failures.wrongCluster = refused("wrong_cluster", error.message);
      return;
    }
    const { code } = (error.cause ?? error) as { code?: string };
    const untrusted = UNTRUSTED.includes(code ?? "") && `its certificate is not accepted (${code}): check it, and caFile or ONCED_CA_FILE`;
    const setting = error instanceof BadFile ? error.message : untrusted;
    failures.unknown ||= !(error instanceof NotSent || untrusted || NEVER_SENT.includes(code ?? ""));
    if (error instanceof Unreadable && ++failures.strange >= this.discovery.all.length) {
      throw refused("idempotency_unavailable", `no endpoint is a node of onced, check the endpoints: ${error.message}`, { applied: "unknown", cause: error });
    }
    if (failures.misconfigured && !setting) return;
    failures.misconfigured = Boolean(setting);
    const aborted = signal?.aborted ? "the call was aborted" : "no response in time";
    const why = setting || (error.name === "AbortError" ? aborted : code ?? error.message);
    failures.last = refused("idempotency_unavailable", `no node decided in time; ${node}: ${why}`, { cause: error });
  }

  /** Returns the node for the next try, after a pause if the round is over, or undefined if the call ends. */
  private async next({ deadline, signal, oneRound }: Request, failures: Failures, first: string, began: number): Promise<string | undefined> {
    const { later, tried } = failures, failed = now();
    const usable = (): string[] => this.discovery.usable(first, began);
    const untried = (): string | undefined => usable().find((node) => !tried.has(node) && (later.get(node) ?? 0) <= now());
    const checks = untried() || signal?.aborted ? undefined : this.discovery.checkOthers(began);
    if (checks) await sleep(Math.min(CHECK_PATIENCE, deadline - failed), signal, checks);
    if (untried()) return untried();
    const soonest = usable().reduce((best, node) => ((later.get(node) ?? 0) < (later.get(best) ?? 0) ? node : best));
    const resume = Math.max(failed, later.get(soonest) ?? 0) + Math.random() * Math.min(FIRST_PAUSE * 2 ** failures.rounds++, LONGEST_PAUSE);
    if (oneRound || Math.max(resume, now()) >= deadline) return undefined;
    await sleep(resume - now(), signal);
    tried.clear();
    return usable().find((node) => !later.has(node)) ?? soonest;
  }

  private connectionsTo(node: string): Connections {
    let connections = this.connections.get(node);
    if (!connections) {
      connections = new Connections((message, timeout) => this.protocol.send(node, message, timeout), this.settings.maxConnections, this.settings.batches);
      this.connections.set(node, connections);
    }
    return connections;
  }

  /** Keeps to a node that has decided a call, and looks for the leader if it is another. */
  private decided(node: string, { node: name, leader }: Head, writes: boolean, followed?: string): void {
    if (node !== followed) this.first = node;
    this.discovery.responded(node);
    if (name) this.leader.heard(node, name);
    if (!writes || !name || name === leader) return;
    this.leader.drop(node);
    // Only the list of members tells a node from a balancer, so wait for it.
    if (leader && this.discovery.asked && node === this.first) this.leader.follow(node, leader);
  }

  private async health(node: string): Promise<Health> {
    const { status, head, sent } = await this.ask(node, "/healthz", ASK_TIMEOUT);
    if (head.node) this.leader.heard(node, head.node);
    return { leads: status === 200 && head.node !== "" && head.node === head.leader, took: now() - sent };
  }

  private async ask(node: string, path: string, limit: number): Promise<NodeResponse> {
    const token = await this.settings.token?.get();
    return this.connectionsTo(node).exchange({ op: path, method: "GET", token, parked: 0, limit, deadline: now() + limit, background: true });
  }
}

/** Reads an answer that is not a 2xx. */
function problemOf(node: string, { status, head, body, text }: NodeResponse): Refused {
  const told: any = body, after = head.header("Retry-After") ?? "";
  let retryAfter = /^\d+$/.test(after) ? 1000 * Number(after) : Math.max(0, Date.parse(after) - Date.now()) || 0;
  if (told?.code && told.status === status) {
    retryAfter = told.retryAfterMs || retryAfter;
    return refused(told.code, told.detail ?? told.title, { applied: told.applied, retryAfter, record: told.record, key: told.key, verdict: told.verdict } as Told);
  }
  if (status === 400 && text().includes("speaks HTTPS")) throw new Unreadable(`${node} expects TLS: use https://`);
  const strange = `${node} answered ${status} (${head.header("Content-Type")}), and the response is not from an onced node`;
  const code = ({ 413: "request_too_large", 401: "unauthorized", 403: "forbidden" } as Record<number, string>)[status];
  if (code) return refused(code, strange, { cause: new Unreadable(strange) });
  if (status < 500 && status !== 429) throw new Unreadable(strange);
  return refused("idempotency_unavailable", strange, { applied: "unknown", retryAfter });
}
