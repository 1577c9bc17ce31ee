export declare class Background {
    private running;
    private idleWaiters;
    /** Counts one piece of work, until `end` is called. */
    begin(): void;
    readonly end: () => void;
    start(work: Promise<unknown>): void;
    idle(): Promise<void>;
}
