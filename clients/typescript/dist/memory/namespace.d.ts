import { Duration } from "../duration.js";
import type { Warn } from "../warnings.js";
/** What the namespaces of a cluster share. */
export interface Clock {
    now: number;
    lastToken: number;
}
/** The members of all calls. Each call has only some of them. */
interface CallBody {
    key: string;
    formerKeys?: string[];
    token?: string;
    attemptId?: string;
    operation?: string;
    credentialHash?: string;
    callerEpoch?: number;
    keyBornMs?: number;
    correlationId?: string;
    sentKey?: string;
    ttl?: Duration;
    lease?: Duration;
    redriveFor?: Duration;
    verdict?: "committed" | "failed" | "not_applied";
    response?: unknown;
    responseOmitted?: boolean;
    errorCode?: string;
    reason?: string;
    unbound?: boolean;
    sure?: boolean;
    allAttempts?: boolean;
    caller?: string;
    keepForever?: boolean;
}
export declare class Refusal {
    readonly code: string;
    readonly members: Record<string, unknown>;
    constructor(code: string, members?: Record<string, unknown>);
}
/** Answers the calls for one namespace. */
export declare class Namespace {
    readonly name: string;
    private readonly clock;
    private keepForever;
    private readonly warn;
    private caller;
    private callerInUse;
    private expiryHorizon;
    private readonly records;
    constructor(name: string, clock: Clock, keepForever: boolean, warn: Warn);
    private get now();
    status(key: string): string | undefined;
    /** Removes the records whose time is over, or keeps them for ever. */
    sweep(): void;
    /** Answers one call, or throws a Refusal. `request` is the digest of a reserve's request. */
    answer(op: string | undefined, key: string | undefined, body: CallBody, request: string, digestVersion?: number): [number, Record<string, unknown>];
    private updateAndGetPolicy;
    private reserveKeyOrFormerKey;
    private reserveKey;
    /** Returns the effect of a first attempt. It keeps the id of a released one while a lease fits into its window. */
    private newOrReusedEffectIdAndWindow;
    /** Prepares an uncertain record for its next attempt, or refuses that. */
    private admitRedriveOrRefuse;
    private checkLeaseRenewable;
    private markUncertain;
    private grantOrExtendLease;
    /** Returns the record that the token belongs to. */
    private recordForFencingToken;
    private commitOrFail;
    private requireUnsettledRecord;
    private releaseClaim;
    private abandonUnusedClaim;
    private extendLease;
    private resolveUncertainKey;
    private recordToDetailedJson;
    private recordToJson;
}
export {};
