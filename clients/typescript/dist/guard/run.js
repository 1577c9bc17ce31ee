import { ms } from "../duration.js";
import { Failed, NotStarted, Unrecorded, isVerdict } from "../errors.js";
import { describeCauseChainTypes, withDoubtReason } from "../naming.js";
import { logError, messageOf } from "../warnings.js";
import { declaredLength, hasBody, header } from "./message.js";
import { isTrailingSlashRedirect, routeOf } from "./operation.js";
import { recordedResponseLacksBody, encodeResponseForRecord } from "./record.js";
import { bareRefusalReason, isReplayedByReceiver, refusesCaller } from "./statuses.js";
// Shared by all copies of this package.
const runsByRequest = () => (globalThis[Symbol.for("onced.runs")] ??= new WeakMap());
/** Returns the run of the nearest guard that a framework's request has passed. */
export const runOfRequest = (request) => runsByRequest().get(request);
/** Returns the attempt that a handler's request belongs to, or undefined if it is not guarded. Throws if that attempt has ended. */
export function attemptOf(request) {
    let run = runOfRequest(request);
    while (run?.hold.ended && run.outer)
        run = run.outer;
    if (!run?.hold.ended)
        return run?.hold.attempt;
    throw new Error(`the attempt of ${run.hold.attempt.key} has ended with its response, so this work belongs to another request, or to none: `
        + "call attemptOf in the handler, and pass the attempt to a pool or queue with each job");
}
/** A request that has its claim. It decides what the handler's response means for the key. */
export class Run {
    constructor(guard, cluster, hold, policy, request) {
        this.guard = guard;
        this.cluster = cluster;
        this.hold = hold;
        this.policy = policy;
        this.request = request;
        /** Request headers that the handler must see changed, or not at all. */
        this.changes = new Map();
        /** Set by an inner guard that ran nothing, because this one holds its record. */
        this.blocksInner = false;
        /** The response was too large, and is recorded without its body. */
        this.omitted = false;
        /** The response headers that outer middleware has set before the handler. */
        this.outerHeaders = [];
        /** Date.now() when the request came. */
        this.arrivedAt = 0;
        /** A retry will get the response as a replay. */
        this.isRecorded = false;
    }
    /** Lets attemptOf and inner guards find this run by the framework's request. */
    attach(request) {
        if (typeof request !== "object" || request === null)
            return;
        const outer = runOfRequest(request);
        if (outer && outer !== this && !outer.hold.ended)
            this.outer = outer;
        runsByRequest().set(request, this);
    }
    /** Notes an error that left the handler and is not one of the framework's HTTP errors. Its status may be that of another service, after the effect. */
    noteEscape(error) {
        if (!isVerdict(error))
            this.escapedError ??= error;
    }
    /** Says that the caller has gone, and the response may never end. */
    hungUp() {
        if (!this.policy.rerunsOnLeaseExpiry)
            this.hold.abandon(); // otherwise a retry could run beside the handler
    }
    /** Records what a response stands for, and returns the headers that say so. */
    async answered(response) {
        const { attempt } = this.hold;
        this.applyTtlHeader(header(response.headers, "Onced-Ttl"));
        const recorded = encodeResponseForRecord(response, this.policy.maxResponseBytes), error = this.verdictErrorForResponse(response, recorded);
        if (error)
            withDoubtReason(error, this.refusalReason ?? this.doubtReasonFor(response));
        this.isRecorded = !error || (error instanceof Failed && error.response === recorded);
        this.omitted = this.isRecorded && hasBody(response.status) && recordedResponseLacksBody(recorded);
        this.warnOfCookies(response.headers);
        if (this.isRecorded)
            this.guard.sessionWarnings.warnOfSessionHeaders(() => this.methodAndRoute(), response.headers);
        const outcome = await (error
            ? this.failed(error)
            : this.settleOrRetryInBackground((hold) => hold.record({ json: recorded, first: undefined }).then(() => "committed", () => "unrecorded")));
        const headers = [["Idempotent-Replayed", "false"], ["Onced-Outcome", outcome]];
        if (outcome === "uncertain" && Date.parse(attempt.redriveUntil ?? "") > Date.now() && !header(response.headers, "Retry-After")) {
            headers.push(["Retry-After", String(Math.min(2 ** (attempt.redrives ?? 0), 60))]);
        }
        return headers;
    }
    /** Warns if the first caller gets a cookie that a replay will lack. */
    warnOfCookies(headers) {
        if (this.isRecorded)
            this.guard.sessionWarnings.warnOfCookies(() => this.methodAndRoute(), headers, this.outerHeaders);
    }
    methodAndRoute() {
        const route = this.route?.() ?? routeOf(this.request.path);
        return `${this.request.method} ${route.slice(0, 200)}`;
    }
    /** Records what an error stands for, and returns the outcome. */
    failed(error) {
        return this.settleOrRetryInBackground(async (hold) => {
            const outcome = await hold.failWith(error);
            if (outcome instanceof Unrecorded)
                return "unrecorded";
            if (outcome instanceof NotStarted || outcome instanceof Failed)
                return outcome instanceof Failed ? "failed" : "released";
            if (this.refusalReason)
                return "uncertain"; // it has a warning of its own
            this.cluster.warn(`${outcome.message} (${messageOf(error)}). onced uncertain -n ${this.cluster.nodes.namespace} lists such keys`, "a key is in doubt");
            return "uncertain";
        });
    }
    async settleOrRetryInBackground(sendOutcome) {
        const outcome = await sendOutcome(this.hold);
        if (outcome === "unrecorded") {
            const { cluster } = this, { key, token } = this.hold.attempt;
            cluster.warn(`${key}: the outcome is not recorded yet; trying again in the background`, outcome);
            cluster.start(sendOutcome(this.hold.through(cluster)).then((again) => {
                if (again !== "unrecorded" || cluster.backlog.has(key, token))
                    return;
                logError(`the outcome of ${key} (fencing token ${token}) could not be recorded: check the record, and settle it with onced resolve -n ${cluster.nodes.namespace}`);
            }));
        }
        return outcome;
    }
    /** Returns undefined if the response commits, otherwise the error that it stands for. */
    verdictErrorForResponse(response, recorded) {
        const { status, headers } = response, { thrown } = this, { statuses } = this.guard;
        const success = status >= 200 && status < 300, refusal = status >= 400 && status < 500;
        if (this.blocksInner && status === 409) {
            this.cluster.warn("two guards in a row claim the same key, so nothing runs: use one guard, or two namespaces");
            return new NotStarted(undefined, { unbound: true });
        }
        // An error handler that answers with a success may have done the work in another way.
        if (isVerdict(thrown) && !success)
            return thrown instanceof Failed && refusal ? new Failed(thrown.code, recorded, { allAttempts: thrown.allAttempts }) : thrown;
        if (this.isBodyShorterThanContentLength(response))
            return new Error("the response ended before its Content-Length");
        if (this.escapedError !== undefined && (refusal || statuses.mayRelease(status) || isTrailingSlashRedirect(this.request, response))) {
            const name = this.escapedError.constructor?.name ?? "an error";
            this.cluster.warn(`${name} left a handler and became a ${status}. The work may have run, so its key is uncertain. If this error is a refusal, `
                + "catch it in the handler, and throw NotStarted, Failed or the framework's HTTP error (in Express, one of http-errors)");
            return new Error(`the response was ${status}, after ${name}`);
        }
        const isBare = !this.hold.attempt.redrives && statuses.isBareRefusal(this.request, response, this.outerHeaders, this.arrivedAt); // a redrive never releases
        this.hold.unbindsIfNotApplied = isBare && refusesCaller(status);
        if (statuses.doubts(status))
            return new Error(`the response was ${status}`);
        if (isBare) {
            statuses.warnOfBareRefusal(this.methodAndRoute(), status);
            return new Error((this.refusalReason = bareRefusalReason(status)));
        }
        if (statuses.mayRelease(status) || isTrailingSlashRedirect(this.request, response)) {
            return new NotStarted(`the response was ${status}`, { unbound: status < 400 || refusesCaller(status) });
        }
        if (refusal && status !== 408 && status !== 409)
            return new Failed(`http_${status}`, recorded, { allAttempts: isReplayedByReceiver(headers) });
        // In a redrive, a redirect says nothing about the earlier attempts.
        return success || (status >= 300 && status < 400 && !this.hold.attempt.redrives) ? undefined : new Error(`the response was ${status}`);
    }
    isBodyShorterThanContentLength({ status, headers, body }) {
        return hasBody(status) && this.request.method !== "HEAD" && body.length < (declaredLength(headers) ?? 0);
    }
    /** Says what came back, for the record of an uncertain key. */
    doubtReasonFor(response) {
        const error = this.escapedError ?? this.thrown, reason = `the response was ${response.status}`;
        if (this.isBodyShorterThanContentLength(response))
            return `${reason}, and ended before its Content-Length`;
        return error === undefined ? reason : `${reason}, after ${describeCauseChainTypes(error)}`;
    }
    applyTtlHeader(text) {
        if (!text)
            return;
        try {
            if (ms(text) < 1 || ms(text) > ms("8760h"))
                throw new RangeError(`${text} is not between 1ms and 8760h`);
            this.hold.attempt.ttl = text;
        }
        catch (e) {
            this.cluster.warn(`a response is replayed for the default ttl, because its Onced-TTL is malformed: ${messageOf(e)}`, "Onced-TTL");
        }
    }
}
