import type { Warn } from "../warnings.js";
export declare class HttpStatusRules {
    private readonly uncertain;
    private readonly warn;
    private readonly warned;
    constructor(uncertain: readonly number[] | undefined, warn: Warn);
    /** Reports whether the user has named the status as uncertain. */
    doubts(status: number): boolean;
    releases(status: number): boolean;
    /** Warns once for each route and status, unless the user has chosen the uncertain statuses. */
    warnOfRelease(route: string, status: number): void;
}
