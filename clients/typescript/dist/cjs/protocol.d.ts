import type { HttpResponse, InFlightRequest, Transport } from "./transport.js";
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
export declare class WrongCluster extends Error {
}
/** Exchanges messages with the nodes of one cluster, and rejects the responses of any other. */
export declare class Protocol {
    private readonly transport;
    private readonly namespace;
    private readonly configuredLineage?;
    /** It rises with each restore. */
    generation: number;
    private clusterTimeSample?;
    private lastFormattedTime;
    private lineage?;
    /** Without `configuredLineage` the first lineage that a node names is kept. "any" accepts all. */
    constructor(transport: Transport, namespace: string, configuredLineage?: string | undefined);
    /** Returns a moment of the monotonic clock in the cluster's time, if that is known. */
    clusterTime(moment: number): string | undefined;
    /** Sends a message that the node must decide within `timeout` milliseconds. */
    send(base: string, message: Message, timeout: number): InFlightRequest<NodeResponse>;
    private buildRequestHeaders;
    private checkAndParseResponse;
    /** A response without the header comes from a proxy, or from a node that is starting. */
    private throwIfOtherClusterLineage;
    private adoptGenerationOrThrowIfStale;
}
