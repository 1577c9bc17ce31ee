import { Duration } from "./duration.js";
import { Client, Options } from "./index.js";
import { Reply } from "./platform.js";
/** A cluster in memory. */
export declare class Cluster {
    /** Set it to make the cluster answer every call as if it had no quorum. */
    down: boolean;
    private now;
    private lastToken;
    private caller;
    private callerInUse;
    private readonly records;
    /** Returns a client of the cluster. */
    client(options?: Options): Client;
    /**
     * Moves the cluster's clock forward, so that leases and outcomes can expire. Clients use the
     * real clock, and keep renewing the leases of work in progress.
     */
    advance(by: Duration): void;
    /**
     * Returns pending, uncertain, committed, failed, expired or released, or undefined for a key
     * that was never used.
     */
    status(key: string): string | undefined;
    /** Answers a call. It replaces fetch. */
    fetch(url: string, init: {
        method: string;
        body?: string;
        headers?: Record<string, string>;
    }): Promise<Reply>;
    /** Answers one call of the API. */
    answer(_method: string, path: string, body: any): Promise<[number, Record<string, unknown>]>;
    private reserve;
    /** Returns the effect of a first attempt. It keeps the id of a released one while a lease fits into its window. */
    private effectOf;
    /** Prepares an uncertain record for its next attempt, or refuses that. */
    private redrive;
    private checkRenewal;
    private doubt;
    private lease;
    /** Returns the record that the token belongs to. */
    private held;
    private conclude;
    private unsettled;
    private release;
    private abandon;
    private extend;
    private resolve;
    private record;
    private shown;
}
