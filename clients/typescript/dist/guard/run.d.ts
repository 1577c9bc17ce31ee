import type { Cluster } from "../cluster.js";
import type { Hold } from "../hold.js";
import type { Attempt } from "../types.js";
import { Fields, Incoming, Outgoing } from "./message.js";
import type { Policy } from "./policy.js";
import type { CookieAndCredentialWarner } from "./sessions.js";
import { HttpStatusRules } from "./statuses.js";
/** Returns the run of the nearest guard that a framework's request has passed. */
export declare const runOfRequest: (request: unknown) => Run | undefined;
/** Returns the attempt that a handler's request belongs to, or undefined if it is not guarded. Throws if that attempt has ended. */
export declare function attemptOf(request: object): Attempt | undefined;
/** A request that has its claim. It decides what the handler's response means for the key. */
export declare class Run {
    readonly guard: {
        readonly statuses: HttpStatusRules;
        readonly sessionWarnings: CookieAndCredentialWarner;
    };
    readonly cluster: Cluster;
    readonly hold: Hold;
    private readonly policy;
    private readonly request;
    /** Request headers that the handler must see changed, or not at all. */
    readonly changes: Map<string, string | undefined>;
    /** An error that left the handler, and that the framework made a response of. */
    thrown?: unknown;
    /** An error that left the handler, and that is not one of the framework's HTTP errors. */
    private escapedError?;
    /** Set by an inner guard that ran nothing, because this one holds its record. */
    blocksInner: boolean;
    /** The response was too large, and is recorded without its body. */
    omitted: boolean;
    /** Returns the pattern of the request's route, if the framework tells it. */
    route?: () => string | undefined;
    /** The response headers that outer middleware has set before the handler. */
    outerHeaders: Fields;
    /** Date.now() when the request came. */
    arrivedAt: number;
    /** The run of the guard around this one. */
    outer?: Run;
    /** A retry will get the response as a replay. */
    private isRecorded;
    /** The reason of the doubt, if the response is a bare refusal. */
    private refusalReason?;
    constructor(guard: {
        readonly statuses: HttpStatusRules;
        readonly sessionWarnings: CookieAndCredentialWarner;
    }, cluster: Cluster, hold: Hold, policy: Policy, request: Incoming);
    /** Lets attemptOf and inner guards find this run by the framework's request. */
    attach(request: unknown): void;
    /** Notes an error that left the handler and is not one of the framework's HTTP errors. Its status may be that of another service, after the effect. */
    noteEscape(error: unknown): void;
    /** Says that the caller has gone, and the response may never end. */
    hungUp(): void;
    /** Records what a response stands for, and returns the headers that say so. */
    answered(response: Outgoing): Promise<Fields>;
    /** Warns if the first caller gets a cookie that a replay will lack. */
    warnOfCookies(headers: Fields): void;
    private methodAndRoute;
    /** Records what an error stands for, and returns the outcome. */
    failed(error: unknown): Promise<string>;
    private settleOrRetryInBackground;
    /** Returns undefined if the response commits, otherwise the error that it stands for. */
    private verdictErrorForResponse;
    private isBodyShorterThanContentLength;
    /** Says what came back, for the record of an uncertain key. */
    private doubtReasonFor;
    private applyTtlHeader;
}
