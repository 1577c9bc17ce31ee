export declare class HandshakeLimiter {
    private readonly startTimes;
    private hasFreeConnection;
    private lastTimeout;
    /** Whether another request may be sent. */
    get allowsRequest(): boolean;
    /** Notes a request. If it has yet to get its connection, `ended` is called when it has, or never will. */
    trackHandshakeOfRequest(connecting: Promise<void> | undefined, ended: () => void): void;
    noteConnectionFreed(): void;
    /** Notes that a connect took longer than `limit` milliseconds. */
    noteConnectTimeout(limit: number): void;
    /** Reports whether a try would not get a connection within its limit, as the last connect shows. */
    connectTimedOutRecently(connectTimeout?: number): boolean;
}
