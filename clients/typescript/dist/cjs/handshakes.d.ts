export declare class Handshakes {
    private readonly began;
    private spare;
    private exceeded;
    /** Whether another request may be sent. */
    get allowed(): boolean;
    /** Notes a request. If it has yet to get its connection, `ended` is called when it has, or never will. */
    sent(connecting: Promise<void> | undefined, ended: () => void): void;
    responded(): void;
    /** Notes that a connect took longer than `limit` milliseconds. */
    timedOut(limit: number): void;
    /** Reports whether a try would not get a connection within its limit, as the last connect shows. */
    hopeless(connectTimeout?: number): boolean;
}
