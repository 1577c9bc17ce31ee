import type { Client } from "../index.js";
import { Fields, Incoming, Outgoing } from "./message.js";
import { MethodFieldCheck } from "./methodfield.js";
import { Rules } from "./rules.js";
import { Run } from "./run.js";
import { CookieAndCredentialWarner } from "./sessions.js";
import { HttpStatusRules } from "./statuses.js";
/** The headers to add to the handler's response, or the response if the handler did not run. */
export type Served = {
    first: Fields;
} | {
    answer: Outgoing;
};
/** Answers each request with a key once. */
export declare class Guard<R> {
    private readonly client;
    private readonly rules;
    readonly maxBody: number;
    /** The name of the header that has the key. */
    readonly keyHeader: string;
    /** For the other parts of this package. */
    readonly statuses: HttpStatusRules;
    private readonly cluster;
    private readonly policyCache;
    private readonly methods;
    private readonly warn;
    private readonly warnOfJsonPost;
    readonly sessionWarnings: CookieAndCredentialWarner;
    constructor(client: Client, rules: Rules<R>);
    /** Reports whether a request must go through serve. */
    guards(method: string, keyed: boolean): boolean;
    /** Like guards, but it also reads method overrides, and warns if a key has no effect. */
    covers(request: Omit<Incoming, "body">): boolean;
    /** Returns a guarded method that an unguarded one names among several overrides. Services do not agree on which of them counts. */
    private guardedMethodAmongOverrides;
    /** Returns a check for a request that is not covered, if _method could make a guarded one of it and no outer guard has claimed it. */
    methodFieldCheck({ method, path, headers }: Omit<Incoming, "body">, of: unknown, route?: () => string | undefined): MethodFieldCheck | undefined;
    /** Warns of a key in the query or body of a request that has passed for lack of one. `body` is text, bytes or parsed. */
    search(request: Omit<Incoming, "body">, body: unknown): void;
    /** Returns the response for the refusal of a request with these headers. Any other error is thrown on. */
    refuse(error: unknown, headers?: Fields): {
        answer: Outgoing;
    };
    private refusalResponse;
    /**
     * Answers a request: with handle if it is the first, otherwise with the recorded response. If
     * handle was called, its response goes to the caller with the headers in `first`.
     */
    serve(request: Incoming, of: R, handle: (run: Run) => Promise<Outgoing>): Promise<Served>;
    private claimRunAndRespond;
    /** Lets Client.idle wait for an outcome whose caller may have gone. */
    private registerAsBackgroundWork;
    private setHandlerRequestHeaders;
    /** Reports whether a gateway that forwarded the request says that it holds this record. */
    private isKeyHeldByGateway;
    /** Reports whether another guard in this process holds this record for the same request. */
    private isKeyHeldByOuterGuard;
    private refuseSeveralOverrides;
    /** Returns who sent a request, and with which key. Throws refusals. */
    private readKeyAndCaller;
    /** Returns a Run if the handler must run, otherwise the recorded response. Throws refusals. */
    private claimOrReplay;
    private isAnyKeyHeldOutside;
    /** Reports whether the probe has settled a key that another request, which was refused, keeps uncertain. Its sender may never retry. */
    private probeUnbindingDoubt;
    /** Claims a key. An existing record may have another spelling of the path, or another of the hashes. */
    private claimTryingPathAndHashVariants;
    private refuseIncompleteReplay;
}
