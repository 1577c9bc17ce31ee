// The endpoints of a client: those that it was given, and those that the cluster lists.
import { exposes, neighbour } from "./endpoints.js";
import { now } from "./platform.js";
const FIRST_PAUSE = 1000, MAX_PAUSE = 30_000; // ms after a failed request for the members; it doubles each time
const TIMEOUT = 2000; // ms; of a request for the members, and of a health check
const REACHABLE_FOR = 2000; // ms for which a response shows that an address can be reached
const HEALTH_CHECK_INTERVAL = 500; // ms between the health checks of one address
/**
 * A listed address may be out of reach, for example behind a balancer and a firewall. So a call
 * fails over to one only if it has just responded, if need be to a health check in the background.
 */
export class Discovery {
    constructor(configuredEndpoints, enabled, hasApiToken, sendGet, onMembers) {
        this.configuredEndpoints = configuredEndpoints;
        this.hasApiToken = hasApiToken;
        this.sendGet = sendGet;
        this.onMembers = onMembers;
        this.pause = FIRST_PAUSE;
        this.lastResponseAt = new Map(); // when an address last responded, unless it has failed since
        this.healthChecks = new Map();
        this.all = configuredEndpoints;
        this.asked = !enabled;
        this.nextFetchAt = enabled ? -Infinity : Infinity;
    }
    responded(endpoint) {
        this.lastResponseAt.set(endpoint, now());
    }
    failed(endpoint) {
        this.lastResponseAt.delete(endpoint);
    }
    /** Returns the endpoints that a call which began at `began` may wait for, in a circle from `first`. */
    usable(first, began) {
        const at = Math.max(0, this.all.indexOf(first));
        return [...this.all.slice(at), ...this.all.slice(0, at)].filter((endpoint) => this.isConfiguredOrRecentlySeen(endpoint, began));
    }
    isConfiguredOrRecentlySeen(endpoint, began) {
        return this.configuredEndpoints.includes(endpoint) || (this.lastResponseAt.get(endpoint) ?? -Infinity) >= began - REACHABLE_FOR;
    }
    /** Checks the other addresses. While checks run, it returns a promise for the first success, or for the end of all. */
    checkOthers(began) {
        for (const endpoint of this.all) {
            const last = this.healthChecks.get(endpoint);
            if (this.isConfiguredOrRecentlySeen(endpoint, began) || last?.running || (last && now() - last.began < HEALTH_CHECK_INTERVAL))
                continue;
            this.healthChecks.set(endpoint, { began: now(), running: this.pingAndNoteIfReachable(endpoint) });
        }
        if (!this.runningHealthChecks().length)
            return undefined;
        if (!this.anyReachable) {
            let resolve;
            this.anyReachable = { promise: new Promise((done) => (resolve = done)), resolve };
        }
        return this.anyReachable.promise;
    }
    runningHealthChecks() {
        return [...this.healthChecks.values()].flatMap(({ running }) => running ?? []);
    }
    async pingAndNoteIfReachable(endpoint) {
        const reached = await this.sendGet(endpoint, "/healthz", TIMEOUT).then(({ status, head }) => status === 200 || head.node !== "", () => false);
        if (reached)
            this.responded(endpoint);
        this.healthChecks.get(endpoint).running = undefined;
        if (!reached && this.runningHealthChecks().length)
            return;
        this.anyReachable?.resolve();
        this.anyReachable = undefined;
    }
    /** Asks a node that has just decided a call for the members, if they have changed. */
    refresh(endpoint, tag) {
        if (tag !== this.membersTag && now() >= this.nextFetchAt && !/\/\/.*\//.test(endpoint))
            this.membersRequest = this.refreshMemberEndpoints(endpoint, tag);
    }
    async refreshMemberEndpoints(endpoint, tag) {
        this.nextFetchAt = now() + TIMEOUT + this.pause; // an edge runtime may drop the request without a trace
        try {
            const members = new Map(), { body } = await this.sendGet(endpoint, "/v1/cluster", TIMEOUT);
            for (const { id, httpAddress } of body.nodes) {
                const other = neighbour(endpoint, httpAddress);
                if (other && !(this.hasApiToken && exposes(other)))
                    members.set(other, id);
            }
            this.all = [...new Set([...this.configuredEndpoints, ...members.keys()])];
            this.onMembers(members);
            [this.membersTag, this.nextFetchAt, this.pause] = [tag, -Infinity, FIRST_PAUSE];
        }
        catch {
            this.nextFetchAt = now() + this.pause; // keep the known members, and ask again
            this.pause = Math.min(2 * this.pause, MAX_PAUSE);
        }
        this.asked = true;
    }
    /** Waits for the requests that are in flight. */
    async idle() {
        await Promise.all([this.membersRequest, ...this.runningHealthChecks()]);
    }
}
