/** Whether an endpoint leads, and the milliseconds that it took to say so. */
export interface Health {
    leads: boolean;
    took: number;
}
/**
 * Finds the leader's endpoint, by the rules of clients/TUNING.md. A write that goes there
 * saves the hop through a follower.
 */
export declare class Leader {
    private readonly configuredEndpoints;
    private readonly pingEndpoint;
    /** Where writes go first. */
    endpoint?: string;
    /** The latest search. */
    searching?: Promise<void>;
    private members;
    private readonly nodeIds;
    private readonly multiNodeEndpoints;
    private readonly skippedUntil;
    private forwardedWrites;
    private nextSearchAt;
    private pause;
    constructor(configuredEndpoints: string[], pingEndpoint: (base: string) => Promise<Health>);
    /** Notes which node has answered at an endpoint. */
    heard(base: string, name: string): void;
    listed(members: Map<string, string>): void;
    drop(base: string): void;
    shun(base: string): void;
    /** Counts a write that the preferred endpoint has forwarded, and starts a search if one is due. */
    follow(base: string, leader: string): void;
    private searchForLeader;
    private isLowLatencyLeader;
    private isLoadBalancer;
    private isUsableAsLeaderEndpoint;
}
