import type { Warn } from "../warnings.js";
import { Fields, Incoming, Outgoing } from "./message.js";
import type { Rules } from "./rules.js";
/** Such a request may have come from anybody, so it must not bind the key. */
export declare const refusesCaller: (status: number) => boolean;
/** Reports whether the service has sent the response from its own record. */
export declare const isReplayedByReceiver: (headers: Fields) => boolean;
/** All guards word it alike, and their probes recognise it. */
export declare const bareRefusalReason: (status: number) => string;
export declare class HttpStatusRules {
    private readonly rules;
    private readonly warn;
    private readonly warned;
    constructor(rules: Pick<Rules<unknown>, "releaseStatuses" | "uncertainStatuses">, warn: Warn);
    /** Reports whether the user has named the status as uncertain. */
    doubts(status: number): boolean;
    /** Reports whether the status frees the key, unless the response is a bare refusal. */
    mayRelease(status: number): boolean;
    private isSetToRelease;
    /** Reports whether a response refuses a request, and nothing shows that the service itself did so. `outer` was set before the handler, and shows nothing. */
    isBareRefusal(request: Incoming, { status, headers }: Outgoing, outer: Fields, arrivedAt: number): boolean;
    /** Warns once for each route and status. */
    warnOfBareRefusal(route: string, status: number): void;
}
