// A queue of tries of one kind for one node. It limits their connections, and batches those that wait.
// Tries are batched, not calls: budget, retries and failover stay with each call.
// A slow node gets larger requests, not more: the handshakes of many clients would slow the cluster down further.
import { buildBatchRequest, noBatchingMsAfterFailure, parseBatchResults, shouldRetryUnbatched } from "./batch.js";
import { HandshakeLimiter } from "./handshakes.js";
import { setUnrefTimeout } from "./idletimer.js";
import { nextTurn, now, onAbort } from "./platform.js";
import { ConnectTimeout, NotSent, newAbortError } from "./transport.js";
/** How long a request in flight delays a spare (extra concurrent) request, in ms. Each further one makes that four times as long. */
const LINGER = 10;
/**
 * The delay when no spare request is allowed. It applies to full batches too once half of the connections are busy,
 * so that the other half lasts through an outage, in which replays go on.
 */
const LONG_LINGER = 500;
/** Slow decisions that delay other tries allow spare requests, which a distant cluster needs. */
const SLOW_DECISIONS_PER_SPARE = 32, MAX_SPARE_REQUESTS = 3;
/** How long a request keeps its connection after its callers have left, in ms. Closing it would cost a slow node another handshake. */
const LATE_RESPONSE_WAIT = 3000;
/** If the program was busy for longer than a timeout, a response that has arrived is read first. */
const TIMEOUT_GRACE = 10;
const MAX_BATCH_ITEMS = 128, MAX_BATCH_CHARACTERS = 64 << 10, MAX_ITEM_CHARACTERS = 16 << 10;
/** A try whose caller waits. */
class QueuedRequest {
    constructor(message, resolve, reject) {
        this.message = message;
        this.resolve = resolve;
        this.reject = reject;
        this.queuedAt = now();
        this.done = false;
    }
    /** Reports whether it was still open. */
    markDone() {
        if (this.done)
            return false;
        clearTimeout(this.timer);
        this.removeAbortListener?.();
        return (this.done = true);
    }
    fail(error) {
        if (this.markDone())
            this.reject(error);
    }
    cancel() {
        this.fail(this.expiresAt === undefined ? new NotSent(this.message.signal?.aborted ? "the call was aborted" : "no connection was free in time") : newAbortError());
        this.leaveBatch?.(this);
    }
}
export class BatchQueue {
    constructor(endpoint, maxConnections, mode = "all") {
        this.endpoint = endpoint;
        this.maxConnections = maxConnections;
        this.mode = mode;
        this.batchable = [];
        this.unbatched = [];
        this.inFlight = 0; // requests in flight
        this.batchStartTimes = []; // of the requests in flight that came from `batchable`, the oldest first
        this.lastDecisionAt = -Infinity; // when the node last decided a request
        this.handshakes = new HandshakeLimiter();
        /** Sends what may be sent now, the oldest first. */
        this.sendDueRequests = () => {
            const { batchable, unbatched } = this;
            while (this.inFlight < this.maxConnections) {
                while (batchable[0]?.done)
                    batchable.shift();
                while (unbatched[0]?.done)
                    unbatched.shift();
                if (!batchable.length && !unbatched.length)
                    break;
                const at = now(), alone = at < this.endpoint.batchingDisabledUntil;
                const delay = !batchable.length ? Infinity : alone ? 0 : this.nextSendTime() - at;
                if (!this.handshakes.allowsRequest)
                    return this.scheduleSendIn(LINGER);
                if (delay <= 0 && !(unbatched[0]?.queuedAt < batchable[0].queuedAt))
                    void this.sendBatchAndResendDeferred(alone ? [batchable.shift()] : batchable.splice(0, this.nextBatchSize()), !alone);
                else if (unbatched.length)
                    void this.sendBatchAndResendDeferred([unbatched.shift()], false);
                else
                    return this.scheduleSendIn(Math.min(delay, LINGER));
            }
            clearTimeout(this.timer);
            this.timer = undefined;
        };
    }
    get hasNoRequestInFlight() {
        return this.inFlight === 0;
    }
    /** Whether one more try that is sent alone would have to wait for a response to another. */
    get isAtConnectionLimit() {
        return this.inFlight + this.unbatched.length >= this.maxConnections;
    }
    sendOrEnqueue(message, mayBatch) {
        return new Promise((resolve, reject) => {
            const pending = new QueuedRequest(message, resolve, reject), { signal, limit, parked, body = "" } = message;
            if (signal?.aborted)
                return pending.cancel();
            if (!this.handshakes.allowsRequest && this.handshakes.connectTimedOutRecently(message.connectTimeout)) {
                return pending.fail(new ConnectTimeout(Number(message.connectTimeout)));
            }
            if (signal)
                pending.removeAbortListener = onAbort(signal, () => pending.cancel());
            pending.timer = setTimeout(() => this.cancelIfTimedOut(pending, false), Math.ceil(limit + parked));
            (mayBatch && body.length <= MAX_ITEM_CHARACTERS && limit >= 5 * LINGER ? this.batchable : this.unbatched).push(pending);
            this.sendDueRequests();
        });
    }
    scheduleSendIn(ms) {
        this.timer ??= setTimeout(() => {
            this.timer = undefined;
            this.sendDueRequests();
        }, Math.ceil(ms));
    }
    nextSendTime() {
        const { batchStartTimes } = this, latest = batchStartTimes.length ? batchStartTimes[batchStartTimes.length - 1] : -Infinity;
        if (batchStartTimes.length >= this.maxConnections / 2)
            return latest + LONG_LINGER;
        if (this.batchable.length >= MAX_BATCH_ITEMS)
            return -Infinity;
        const soonest = Math.max(latest, this.endpoint.deliveringSince ?? -Infinity) + LINGER;
        if (!batchStartTimes.length || this.nextBatchSize() < this.batchable.length)
            return soonest; // waiting cannot make a full batch larger
        const spare = Math.min(Math.floor(this.endpoint.slowDecisions / SLOW_DECISIONS_PER_SPARE), MAX_SPARE_REQUESTS);
        let until = latest + (batchStartTimes.length > spare ? LONG_LINGER : LINGER * 4 ** (batchStartTimes.length - 1));
        // A node that decides nothing can still replay, so no try spends more than a quarter of its time here.
        for (const { done, queuedAt, message } of this.batchable)
            if (!done)
                until = Math.min(until, queuedAt + message.limit / 4);
        return Math.max(soonest, until);
    }
    /** Returns how many tries fit into the next batch. */
    nextBatchSize() {
        let count = 0, size = 0;
        while (count < Math.min(this.batchable.length, MAX_BATCH_ITEMS) && size < MAX_BATCH_CHARACTERS)
            size += this.batchable[count++].message.body?.length ?? 0;
        return count;
    }
    /** The timeout of a queued try restarts, within its deadline, whenever the node decides a request. */
    timeoutAt({ expiresAt, queuedAt, message: { limit, parked, deadline } }) {
        return expiresAt ?? Math.max(queuedAt + limit + parked, Math.min(this.lastDecisionAt + limit + parked, deadline));
    }
    cancelIfTimedOut(pending, hadGrace) {
        const left = this.timeoutAt(pending) - now();
        if (left > TIMEOUT_GRACE)
            pending.timer = setTimeout(() => this.cancelIfTimedOut(pending, false), Math.ceil(left));
        else if (!hadGrace)
            pending.timer = setTimeout(() => this.cancelIfTimedOut(pending, true), TIMEOUT_GRACE);
        else
            pending.cancel();
    }
    /** Occupies one connection until the tries are answered. */
    async sendBatchAndResendDeferred(tries, holdsBack) {
        const began = now(), batched = tries.length > 1;
        let longPollCancelled = false; // a duplicate has left while it waited
        let decided = false;
        this.inFlight++;
        if (holdsBack)
            this.batchStartTimes.push(began);
        for (let mode = this.mode; (tries = tries.filter((pending) => !pending.done)).length; mode = "all") {
            try {
                const response = await this.sendHttpRequest(tries, mode);
                decided = response.status < 500;
                tries = this.deliverResponses(tries, response, mode);
            }
            catch (e) {
                decided = false;
                if (e?.name !== "AbortError")
                    this.endpoint.slowDecisions = 0; // the connections may all be gone
                longPollCancelled = tries[0].message.parked > 0 && tries[0].done;
                for (const pending of tries)
                    pending.fail(e);
                if (e instanceof ConnectTimeout && this.lastDecisionAt < began)
                    this.failQueuedAfterConnectTimeout(e);
            }
        }
        // The connection stays counted as busy, or callers that abort would open one connection after another.
        if (longPollCancelled && this.maxConnections < Infinity)
            await new Promise((resolve) => setUnrefTimeout(resolve, LATE_RESPONSE_WAIT));
        this.inFlight--;
        if (holdsBack)
            this.batchStartTimes.splice(this.batchStartTimes.indexOf(began), 1);
        const held = holdsBack && this.batchable.length > 0;
        if (held && decided && now() - began >= LINGER)
            this.endpoint.slowDecisions++;
        if (batched || held)
            this.endpoint.delayBatchesUntilNextTurn(); // a lone caller is never delayed
        this.sendDueRequests();
    }
    /** Fails the queued tries whose own connect would have timed out too, so that they go to another node. */
    failQueuedAfterConnectTimeout(error) {
        this.handshakes.noteConnectTimeout(error.limit);
        for (const pending of [...this.batchable, ...this.unbatched]) {
            if (pending.expiresAt === undefined && this.handshakes.connectTimedOutRecently(pending.message.connectTimeout))
                pending.fail(error);
        }
    }
    /** Sends tries with the longest of their timeouts. The request occupies its connection until the result is settled. */
    sendHttpRequest(tries, mode) {
        let ends = -Infinity, waitingCallers = tries.length, lateTimer;
        for (const pending of tries)
            ends = Math.max(ends, (pending.expiresAt = this.timeoutAt(pending)));
        const message = tries.length === 1 ? tries[0].message : buildBatchRequest(tries.map((pending) => pending.message), mode);
        const { response, connecting, stop } = this.endpoint.send(message, ends - now() - message.parked);
        this.handshakes.trackHandshakeOfRequest(connecting, this.sendDueRequests);
        const result = new Promise((resolve, reject) => {
            const abortRequest = () => {
                stop();
                reject(newAbortError()); // the connection counts as free even if a fetch ignores its signal
            };
            const leaveBatch = (pending) => {
                pending.message.watcher?.outlived(result);
                if (--waitingCallers)
                    return;
                // The node must see a waiting duplicate leave, or it could grant the key to nobody.
                if (message.parked || this.maxConnections === Infinity || tries.every((each) => each.message.background))
                    abortRequest();
                else
                    lateTimer = setTimeout(abortRequest, LATE_RESPONSE_WAIT);
            };
            for (const pending of tries)
                pending.leaveBatch = leaveBatch;
            response.then((got) => {
                clearTimeout(lateTimer);
                this.handshakes.noteConnectionFreed();
                resolve(got);
            }, (e) => {
                clearTimeout(lateTimer);
                reject(e);
            });
        });
        for (const pending of tries)
            if (pending.done)
                pending.leaveBatch?.(pending); // the transport itself has aborted its signal
        return result;
    }
    /** Gives each try its response, and returns those that must be sent in another batch. */
    deliverResponses(tries, response, mode) {
        if (response.status < 500)
            this.lastDecisionAt = now();
        if (tries.length === 1) {
            if (tries[0].markDone())
                tries[0].resolve(response);
            return [];
        }
        const results = parseBatchResults(response, tries.length), again = [];
        if (!results)
            this.endpoint.batchingDisabledUntil = Math.max(this.endpoint.batchingDisabledUntil, now() + noBatchingMsAfterFailure(response));
        const common = !results && shouldRetryUnbatched(response) ? "alone" : response;
        for (const [i, pending] of tries.entries()) {
            const result = results?.[i] ?? common;
            pending.leaveBatch = undefined;
            if (result === "joined" && mode !== "all") {
                again.push(pending);
            }
            else if (typeof result === "string") {
                if (response.head.node && !results)
                    pending.expiresAt = undefined; // the node applied nothing, so it queues like a new try
                this.unbatched.push(pending);
            }
            else if (pending.markDone()) {
                // Each lease is checked in a turn of its own. Otherwise all checks would pass before the
                // first work starts, and work that blocks would let the next start after its lease.
                if (result.status === 201 || pending.message.op === "extend")
                    nextTurn(() => pending.resolve(result));
                else
                    pending.resolve(result);
            }
        }
        return again;
    }
}
