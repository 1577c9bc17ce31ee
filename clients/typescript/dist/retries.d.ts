/** A queue of calls to send again. */
export interface RetryQueue {
    /** It goes before the others in each round. */
    readonly urgent: boolean;
    /** Makes one round, and leaves no request behind. */
    retry(): Promise<void>;
    /** Logs what is left. */
    report(): void;
}
/**
 * Runs all retry queues of the process together. A request keeps the process alive and the pause
 * does not, so there must be moments without any request, in which an idle process ends.
 */
declare class RetryScheduler {
    private readonly queues;
    private timer?;
    private running;
    private lastRoundEndedAt;
    private readonly logUnsentCalls;
    addQueue(queue: RetryQueue): void;
    removeQueue(queue: RetryQueue): void;
    /** Is called while the program makes calls, when a round cannot be what keeps the process alive. */
    retryNowIfDue(): void;
    private scheduleNextRound;
    private retryAllQueues;
}
export declare const retryScheduler: RetryScheduler;
export {};
