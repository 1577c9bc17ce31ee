// The headers of a call and of its response, and what a client learns from them about its cluster.
import { inBrowser, now } from "./platform.js";
import type { HttpResponse, InFlight, Transport } from "./transport.js";
import { version } from "./version.js";

/** One HTTP request to a node: a try of a call, or a batch of tries. */
export interface Message {
  /** A route of the namespace, or a path from the root. */
  op: string;
  method: string;
  body?: string;
  token?: string;
  version?: number;
  /** For claims: when the call ends, in the cluster's time. */
  notAfter?: string;
  traceparent?: string;
  /** Milliseconds that it may wait at the node for another attempt. */
  parked: number;
  connectTimeout?: number;
}

/** The headers of a response. All tries of a batch share them. */
export type Head = Record<"node" | "leader" | "members" | "time", string> & Pick<HttpResponse, "header">;

/** The response to a try. */
export interface NodeResponse {
  status: number;
  head: Head;
  /** Undefined if it is not JSON. */
  body: unknown;
  /** Returns the body before it was parsed. */
  text(): string;
  /** When the request was sent, by the monotonic clock: a lease counts from here. */
  sent: number;
}

/** The response came from a node of another cluster. */
export class WrongCluster extends Error {}

/** Exchanges messages with the nodes of one cluster, and rejects the responses of any other. */
export class Protocol {
  /** It rises with each restore. */
  generation = 0;
  private time?: { told: number; sent: number }; // the cluster's time, as known from its responses
  private formatted = { at: 0, text: "" };
  private lineage?: string;

  /** Without `configured` the first lineage that a node names is kept. "any" accepts all. */
  constructor(private readonly transport: Transport, private readonly namespace: string, private readonly configured?: string) {
    if (configured !== undefined && !/^[\w.-]{1,64}$/.test(configured)) {
      throw new TypeError(`lineage: ${JSON.stringify(configured)} is not valid: use the lineage that "onced status" shows, or "any"`);
    }
    if (configured !== "any") this.lineage = configured;
  }

  /** Returns a moment of the monotonic clock in the cluster's time, if that is known. */
  clusterTime(moment: number): string | undefined {
    if (!this.time) return undefined;
    const at = Math.trunc(this.time.told + moment - this.time.sent + 1);
    if (at !== this.formatted.at) this.formatted = { at, text: new Date(at).toISOString() };
    return this.formatted.text;
  }

  /** Sends a message that the node must decide within `timeout` milliseconds. */
  send(base: string, message: Message, timeout: number): InFlight<NodeResponse> {
    const { op, method, body, connectTimeout, parked } = message, sent = now();
    const path = op.startsWith("/") ? op : `/v1/namespaces/${this.namespace}${op && "/"}${op}`;
    const { response, connecting, stop } = this.transport({ base, path, method, body, connectTimeout, headers: this.headers(message, timeout) });
    return { response: response.then((got) => this.read(base, got, sent, parked > 0)), connecting, stop };
  }

  private headers({ body, token, notAfter, traceparent, version: expected }: Message, timeout: number): Record<string, string> {
    const headers: Record<string, string> = {
      Accept: "application/json",
      // A little less than the timeout of the try, so that the node's own "no decision" arrives.
      "Onced-Timeout": `${Math.max(1, Math.trunc(timeout - Math.min(timeout / 10, 500)))}ms`,
    };
    if (!inBrowser) headers["User-Agent"] = `onced-typescript/${version}`; // a page would need CORS to allow it
    if (this.lineage) headers["Onced-Lineage"] = this.lineage;
    if (notAfter) headers["Onced-Deadline"] = notAfter;
    if (traceparent) headers.traceparent = traceparent;
    if (body) headers["Content-Type"] = "application/json";
    if (expected !== undefined) headers["If-Match"] = `"${expected}"`;
    if (token) headers.Authorization = `Bearer ${token}`;
    return headers;
  }

  private read(base: string, { status, header, text }: HttpResponse, sent: number, parked: boolean): NodeResponse {
    this.checkLineage(base, header("Onced-Lineage"));
    const head = { node: header("Onced-Node") ?? "", leader: header("Onced-Leader") ?? "", members: header("Onced-Members") ?? "", time: header("Onced-Time") ?? "", header };
    if (head.node) this.checkGeneration(base, Number(header("Onced-Generation") ?? 0));
    const told = Date.parse(head.time);
    // If the call waited at the node, its log time is from long after the sending.
    if (told && (!parked || !this.time || this.time.told + now() - this.time.sent < told)) this.time = { told, sent };
    return { status, head, body: parse(text), text: () => text, sent };
  }

  /** A response without the header comes from a proxy, from version 0.1.0, or from a node that is starting. */
  private checkLineage(base: string, told?: string | null): void {
    if (!told || this.configured === "any" || (this.lineage ??= told) === told) return;
    const remedy = this.configured ? "correct the option lineage or ONCED_LINEAGE" : "restart this program";
    throw new WrongCluster(`${base} belongs to another cluster (its lineage is ${told}, this client expects ${this.lineage}): ` +
      `check the endpoints, or ${remedy} if the cluster was replaced on purpose`);
  }

  private checkGeneration(base: string, told: number): void {
    if (told < this.generation) {
      throw new Error(`${base} was left behind when the cluster was restored (generation ${told}, the cluster is at ${this.generation}): ` +
        "its responses are discarded; stop it, and remove it from the endpoints");
    }
    this.generation = told;
  }
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return undefined;
  }
}
