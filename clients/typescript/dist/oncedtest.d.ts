import { Duration } from "./duration.js";
import { Client, Options } from "./index.js";
import { Reply } from "./platform.js";
/** The settings of a cluster in memory. */
export interface ClusterOptions {
    /**
     * `false`, or the only namespaces that keep their keys. The others forget a key 8 days after its outcome,
     * as after `onced ns set NAME --keep-forever=false`. By default all keep their keys.
     */
    keepForever?: boolean | string | readonly string[] | undefined;
}
/** A cluster in memory. */
export declare class Cluster {
    /** Set it to make the cluster answer every call as if it had no quorum. */
    down: boolean;
    private readonly clock;
    private readonly namespaces;
    private readonly keeping;
    private readonly warn;
    private readonly transport;
    constructor({ keepForever, ...others }?: ClusterOptions);
    /** Returns a client of the cluster. */
    client(options?: Options): Client;
    /**
     * Moves the cluster's clock forward, so that leases and outcomes expire, and retentions end.
     * Clients use the real clock, and keep renewing the leases of work in progress.
     */
    advance(by: Duration): void;
    /**
     * Returns pending, uncertain, committed, failed, expired or released, or undefined for a key
     * that was never used or is forgotten. Without a namespace, it looks in all.
     */
    status(key: string, namespace?: string): string | undefined;
    /** Answers a call. It replaces fetch. */
    fetch(url: string, init: {
        method: string;
        body?: string;
        headers?: Record<string, string>;
    }): Promise<Reply>;
    /** Answers one call of the API. */
    answer(_method: string, path: string, body: any, digestVersion?: number): Promise<[number, Record<string, unknown>]>;
    private namespace;
}
