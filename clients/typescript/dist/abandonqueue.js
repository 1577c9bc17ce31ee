import { isTemporary } from "./backlog.js";
import { now } from "./platform.js";
import { retryScheduler } from "./retries.js";
import { logError, logErrorListingKeys, messageOf } from "./warnings.js";
const MAX_CLAIMS = 100_000;
const MAX_CONCURRENT_ABANDONS = 128;
const ROUND_DURATION = 1000; // ms after which a round leaves the rest to the next one
const REQUEST_TIMEOUT = 5000; // ms that a request may take, and that `flush` waits for a silent cluster
const MAX_RESERVE_DELAY = 30_000; // ms for which a reserve without a deadline may be under way
export class AbandonQueue {
    constructor(cluster, maxClaims = MAX_CLAIMS) {
        this.cluster = cluster;
        this.maxClaims = maxClaims;
        this.urgent = false;
        this.due = new Set();
        this.scheduled = new Map(); // from when each is due
        this.awaitsNextRound = false; // the last round has left claims for the next one
        this.lastProgressAt = -Infinity; // when a claim was last added or decided
    }
    get size() {
        return this.due.size + this.scheduled.size;
    }
    get requestTimeout() {
        return Math.min(REQUEST_TIMEOUT, this.cluster.settleTimeout);
    }
    add(claim) {
        if (this.size >= this.maxClaims)
            return this.logDroppedClaim(claim, `${this.size} claims already wait to be given back`);
        this.scheduled.set(claim, Infinity);
        retryScheduler.addQueue(this);
        this.cluster.background.start(this.abandonAfterReserveEnds(claim));
    }
    /** An abandon must not overtake its reserve, or the claim would stay until the reserve's deadline. */
    async abandonAfterReserveEnds(claim) {
        await claim.tries.underWay;
        this.scheduled.delete(claim);
        this.due.add(claim);
        this.lastProgressAt = now();
        if (!this.awaitsNextRound)
            await this.startOrAwaitAbandonRound();
    }
    async retry() {
        this.markScheduledClaimsDue(now());
        await this.startOrAwaitAbandonRound();
        await this.cluster.idle();
    }
    /** Asks once more for each claim, for as long as the cluster decides. A silent one gets at least `lastTry` milliseconds. */
    async flush(lastTry) {
        const ends = now() + this.cluster.settleTimeout;
        await this.currentRound;
        this.markScheduledClaimsDue(Number.MAX_VALUE);
        await this.startOrAwaitAbandonRound(ends, () => Math.max(now() + Math.min(lastTry, this.requestTimeout), this.lastProgressAt + this.requestTimeout));
    }
    markScheduledClaimsDue(until) {
        for (const [claim, at] of this.scheduled) {
            if (at > until)
                continue;
            this.scheduled.delete(claim);
            this.due.add(claim);
        }
    }
    /** Sends the abandons that are due, until one gets no decision. Without `deadline` each node is tried once. */
    async startOrAwaitAbandonRound(ends = now() + ROUND_DURATION, deadline) {
        if (this.due.size)
            this.currentRound ??= this.abandonDueClaims(ends, deadline);
        await this.currentRound;
    }
    async abandonDueClaims(ends, deadline) {
        // Send one first, so that an outage costs one request in each round, however many claims wait.
        for (let count = 1; this.due.size && (count === 1 || now() < ends); count = MAX_CONCURRENT_ABANDONS) {
            const batch = [];
            for (const claim of this.due)
                if (batch.push(claim) === count)
                    break;
            const until = deadline?.() ?? now() + this.requestTimeout;
            const decided = await Promise.all(batch.map((claim) => this.tryAbandon(claim, until, !deadline)));
            if (decided.includes(false))
                break;
            if (count === 1)
                ends = Math.max(ends, now() + ROUND_DURATION); // a slow cluster still gets one batch
        }
        this.currentRound = undefined;
        this.awaitsNextRound = this.due.size > 0;
        if (!this.size)
            retryScheduler.removeQueue(this);
    }
    /** Reports whether the cluster has decided. */
    async tryAbandon(claim, deadline, oneRound) {
        try {
            this.scheduleRecheckIfUnclaimed(claim, await this.cluster.abandon(claim.body, deadline, oneRound));
        }
        catch (e) {
            if (isTemporary(e)) {
                this.due.delete(claim);
                this.due.add(claim); // to the end, so that it cannot block the others
                return false;
            }
            this.logDroppedClaim(claim, messageOf(e));
        }
        this.due.delete(claim);
        this.lastProgressAt = now();
        return true;
    }
    /** "No such claim" is final only once no try of the reserve can arrive any more. */
    scheduleRecheckIfUnclaimed(claim, { outcome, time }) {
        if (outcome !== "unclaimed")
            return;
        const { tries } = claim;
        if (tries.undated)
            tries.deadline = Math.max(tries.deadline, time + MAX_RESERVE_DELAY);
        tries.undated = false;
        if (time <= tries.deadline)
            this.scheduled.set(claim, now() + tries.deadline - time + 1);
    }
    logDroppedClaim({ body }, why) {
        logError(`${body.key} ran nothing, but may have been claimed and could not be given back (${why}): ${this.manualResolveHint}`);
    }
    report() {
        const keys = [...this.due, ...this.scheduled.keys()].map(({ body }) => String(body.key));
        logErrorListingKeys("these calls ran nothing, but may hold claims that are not given back when this process ends", keys, this.manualResolveHint);
    }
    get manualResolveHint() {
        return `if such a key becomes uncertain, check that this process is its holder, and settle it with onced resolve -n ${this.cluster.namespace}`;
    }
}
