import type { NodeResponse } from "./protocol.js";
/** Sends a GET. */
export type Ask = (base: string, path: string, timeout: number) => Promise<NodeResponse>;
/**
 * A listed address may be out of reach, for example behind a balancer and a firewall. So a call
 * fails over to one only if it has just responded, if need be to a health check in the background.
 */
export declare class Discovery {
    private readonly given;
    private readonly secret;
    private readonly ask;
    private readonly listed;
    /** The given endpoints, then the listed ones. The list is replaced and never changed. */
    all: string[];
    /** Whether the members have been asked for, or never will be. */
    asked: boolean;
    private learning?;
    private learnAt;
    private pause;
    private tag?;
    private readonly heard;
    private readonly checks;
    private found?;
    constructor(given: string[], enabled: boolean, secret: boolean, ask: Ask, listed: (members: Map<string, string>) => void);
    responded(base: string): void;
    failed(base: string): void;
    /** Returns the endpoints that a call which began at `began` may wait for, in a circle from `first`. */
    usable(first: string, began: number): string[];
    private reachable;
    /** Checks the other addresses. While checks run, it returns a promise for the first success, or for the end of all. */
    checkOthers(began: number): Promise<void> | undefined;
    private running;
    private check;
    /** Asks a node that has just decided a call for the members, if they have changed. */
    refresh(base: string, tag: string): void;
    private learn;
    /** Waits for the requests that are in flight. */
    idle(): Promise<void>;
}
