import type { Verbatim } from "./jsontext.js";
import { RetryQueue } from "./retries.js";
import { Warn } from "./warnings.js";
/** How work has ended. */
export interface Outcome {
    op: "commit" | "fail";
    /** The call without its response. It has the key and the fencing token. */
    body: Record<string, unknown>;
    /** "omitted": there was one, and it is not stored. */
    response?: Verbatim | "omitted";
    /** The cluster's generation when the key was granted. */
    generation: number;
    warn: Warn;
}
/** What an OutcomeRetryQueue needs of a cluster. Calls try each node once. */
export interface OutcomeRecorder {
    readonly namespace: string;
    record(outcome: Outcome, deadline: number): Promise<void>;
    /** Asks the cluster for its generation. */
    generation(deadline: number): Promise<number>;
    /** Waits for the requests that the calls have left behind. */
    idle(): Promise<void>;
}
/** Reports whether an error says nothing about the key, so that the same call may succeed later. */
export declare const isTemporary: (error: unknown) => boolean;
export declare class OutcomeRetryQueue implements RetryQueue {
    private readonly cluster;
    private readonly maxOutcomes;
    private readonly maxBytes;
    readonly urgent = true;
    private readonly outcomes;
    private responseBytes;
    private notBefore;
    constructor(cluster: OutcomeRecorder, maxOutcomes?: number, maxBytes?: number);
    get size(): number;
    has(key: string, token: string): boolean;
    /** Keeps an outcome: without its response if the responses would exceed their limit. */
    keep(outcome: Outcome, retryAfter?: number): void;
    /** Drops the outcome of this attempt, if one is kept. */
    forget(outcome: Outcome): void;
    /** Sends the outcomes until one gets no decision within `timeout` milliseconds. */
    flush(timeout?: number): Promise<void>;
    /** Makes one round, and leaves no request behind. */
    retry(): Promise<void>;
    /** Reports whether the outcome has left the queue. */
    private resend;
    /** Logs the outcomes that are left. */
    report(): void;
    private get manualResolveHint();
}
