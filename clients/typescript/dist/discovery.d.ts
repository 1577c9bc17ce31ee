import type { NodeResponse } from "./protocol.js";
/** Sends a GET. */
export type SendGet = (endpoint: string, path: string, timeout: number) => Promise<NodeResponse>;
/**
 * A listed address may be out of reach, for example behind a balancer and a firewall. So a call
 * fails over to one only if it has just responded, if need be to a health check in the background.
 */
export declare class Discovery {
    private readonly configuredEndpoints;
    private readonly hasApiToken;
    private readonly sendGet;
    private readonly onMembers;
    /** The given endpoints, then the listed ones. The list is replaced and never changed. */
    all: string[];
    /** Whether the members have been asked for, or never will be. */
    asked: boolean;
    private membersRequest?;
    private nextFetchAt;
    private pause;
    private membersTag?;
    private readonly lastResponseAt;
    private readonly healthChecks;
    private anyReachable?;
    constructor(configuredEndpoints: string[], enabled: boolean, hasApiToken: boolean, sendGet: SendGet, onMembers: (members: Map<string, string>) => void);
    responded(endpoint: string): void;
    failed(endpoint: string): void;
    /** Returns the endpoints that a call which began at `began` may wait for, in a circle from `first`. */
    usable(first: string, began: number): string[];
    private isConfiguredOrRecentlySeen;
    /** Checks the other addresses. While checks run, it returns a promise for the first success, or for the end of all. */
    checkOthers(began: number): Promise<void> | undefined;
    private runningHealthChecks;
    private pingAndNoteIfReachable;
    /** Asks a node that has just decided a call for the members, if they have changed. */
    refresh(endpoint: string, tag: string): void;
    private refreshMemberEndpoints;
    /** Waits for the requests that are in flight. */
    idle(): Promise<void>;
}
