/** A backlog of calls. */
export interface Retried {
    /** It goes before the others in each round. */
    readonly urgent: boolean;
    /** Makes one round, and leaves no request behind. */
    retry(): Promise<void>;
    /** Logs what is left. */
    report(): void;
}
/**
 * Retries all backlogs of the process together. A request keeps the process alive and the pause
 * does not, so there must be moments without any request, in which an idle process ends.
 */
declare class Retries {
    private readonly backlogs;
    private timer?;
    private running;
    private ended;
    private readonly report;
    add(backlog: Retried): void;
    delete(backlog: Retried): void;
    /** Tells that the program is making calls, so that a round cannot be what keeps it alive. */
    hurry(): void;
    private schedule;
    private round;
}
export declare const retries: Retries;
export {};
