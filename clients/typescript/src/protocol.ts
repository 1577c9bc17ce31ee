// The headers of a call and of its response, and what a client learns from them about its cluster.
import { inBrowser, now } from "./platform.js";
import { parseWithoutRounding } from "./rawjson.js";
import type { HttpResponse, InFlightRequest, Transport } from "./transport.js";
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
  private clusterTimeSample?: { clusterMs: number; sent: number }; // the cluster's time, as known from its responses
  private lastFormattedTime = { at: 0, text: "" };
  private lineage?: string;

  /** Without `configuredLineage` the first lineage that a node names is kept. "any" accepts all. */
  constructor(private readonly transport: Transport, private readonly namespace: string, private readonly configuredLineage?: string) {
    if (configuredLineage !== undefined && !/^[\w.-]{1,64}$/.test(configuredLineage)) {
      throw new TypeError(`lineage: ${JSON.stringify(configuredLineage)} is not valid: use the lineage that "onced status" shows, or "any"`);
    }
    if (configuredLineage !== "any") this.lineage = configuredLineage;
  }

  /** Returns a moment of the monotonic clock in the cluster's time, if that is known. */
  clusterTime(moment: number): string | undefined {
    if (!this.clusterTimeSample) return undefined;
    const at = Math.trunc(this.clusterTimeSample.clusterMs + moment - this.clusterTimeSample.sent + 1);
    if (at !== this.lastFormattedTime.at) this.lastFormattedTime = { at, text: new Date(at).toISOString() };
    return this.lastFormattedTime.text;
  }

  /** Sends a message that the node must decide within `timeout` milliseconds. */
  send(base: string, message: Message, timeout: number): InFlightRequest<NodeResponse> {
    const { op, method, body, connectTimeout, parked } = message, sent = now();
    const path = op.startsWith("/") ? op : `/v1/namespaces/${this.namespace}${op && "/"}${op}`;
    const { response, connecting, stop } = this.transport({ base, path, method, body, connectTimeout, headers: this.buildRequestHeaders(message, timeout) });
    return { response: response.then((got) => this.checkAndParseResponse(base, got, sent, parked > 0)), connecting, stop };
  }

  private buildRequestHeaders({ body, token, notAfter, traceparent, version: expected }: Message, timeout: number): Record<string, string> {
    const headers: Record<string, string> = {
      Accept: "application/json",
      // A little less than the timeout of the try, so that the node's own "no decision" arrives.
      "Onced-Timeout": `${Math.max(1, Math.trunc(timeout - Math.min(timeout / 10, 500)))}ms`,
    };
    if (!inBrowser) { // a page would need CORS to allow them
      headers["User-Agent"] = `onced-typescript/${version}`;
      headers["Onced-Digest-Version"] = "2";
    }
    if (this.lineage) headers["Onced-Lineage"] = this.lineage;
    if (notAfter) headers["Onced-Deadline"] = notAfter;
    if (traceparent) headers.traceparent = traceparent;
    if (body) headers["Content-Type"] = "application/json";
    if (expected !== undefined) headers["If-Match"] = `"${expected}"`;
    if (token) headers.Authorization = `Bearer ${token}`;
    return headers;
  }

  private checkAndParseResponse(base: string, { status, header, text }: HttpResponse, sent: number, parked: boolean): NodeResponse {
    this.throwIfOtherClusterLineage(base, header("Onced-Lineage"));
    const head = { node: header("Onced-Node") ?? "", leader: header("Onced-Leader") ?? "", members: header("Onced-Members") ?? "", time: header("Onced-Time") ?? "", header };
    if (head.node) this.adoptGenerationOrThrowIfStale(base, Number(header("Onced-Generation") ?? 0));
    const clusterMs = Date.parse(head.time);
    // If the call waited at the node, its log time is from long after the sending.
    if (clusterMs && (!parked || !this.clusterTimeSample
      || this.clusterTimeSample.clusterMs + now() - this.clusterTimeSample.sent < clusterMs)) this.clusterTimeSample = { clusterMs, sent };
    return { status, head, body: tryParseJson(text), text: () => text, sent };
  }

  /** A response without the header comes from a proxy, or from a node that is starting. */
  private throwIfOtherClusterLineage(base: string, reported?: string | null): void {
    if (!reported || this.configuredLineage === "any" || (this.lineage ??= reported) === reported) return;
    const remedy = this.configuredLineage ? "correct the option lineage or ONCED_LINEAGE" : "restart this program";
    throw new WrongCluster(`${base} belongs to another cluster (its lineage is ${reported}, this client expects ${this.lineage}): ` +
      `check the endpoints, or ${remedy} if the cluster was replaced on purpose`);
  }

  private adoptGenerationOrThrowIfStale(base: string, reported: number): void {
    if (reported < this.generation) {
      throw new Error(`${base} was left behind when the cluster was restored (generation ${reported}, the cluster is at ${this.generation}): ` +
        "its responses are discarded; stop it, and remove it from the endpoints");
    }
    this.generation = reported;
  }
}

function tryParseJson(text: string): unknown {
  try {
    return parseWithoutRounding(text) ?? {};
  } catch {
    return undefined;
  }
}
