"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Discovery = void 0;
// The endpoints of a client: those that it was given, and those that the cluster lists.
const endpoints_js_1 = require("./endpoints.js");
const platform_js_1 = require("./platform.js");
const FIRST_PAUSE = 1000, LONGEST_PAUSE = 30_000; // ms after a failed request for the members; it doubles each time
const TIMEOUT = 2000; // ms; of a request for the members, and of a health check
const FRESH = 2000; // ms for which a response shows that an address can be reached
const RECHECK = 500; // ms between the health checks of one address
/**
 * A listed address may be out of reach, for example behind a balancer and a firewall. So a call
 * fails over to one only if it has just responded, if need be to a health check in the background.
 */
class Discovery {
    constructor(given, enabled, secret, ask, listed) {
        this.given = given;
        this.secret = secret;
        this.ask = ask;
        this.listed = listed;
        this.pause = FIRST_PAUSE;
        this.heard = new Map(); // when an address last responded, unless it has failed since
        this.checks = new Map();
        this.all = given;
        this.asked = !enabled;
        this.learnAt = enabled ? -Infinity : Infinity;
    }
    responded(base) {
        this.heard.set(base, (0, platform_js_1.now)());
    }
    failed(base) {
        this.heard.delete(base);
    }
    /** Returns the endpoints that a call which began at `began` may wait for, in a circle from `first`. */
    usable(first, began) {
        const at = Math.max(0, this.all.indexOf(first));
        return [...this.all.slice(at), ...this.all.slice(0, at)].filter((base) => this.reachable(base, began));
    }
    reachable(base, began) {
        return this.given.includes(base) || (this.heard.get(base) ?? -Infinity) >= began - FRESH;
    }
    /** Checks the other addresses. While checks run, it returns a promise for the first success, or for the end of all. */
    checkOthers(began) {
        for (const base of this.all) {
            const last = this.checks.get(base);
            if (this.reachable(base, began) || last?.running || (last && (0, platform_js_1.now)() - last.began < RECHECK))
                continue;
            this.checks.set(base, { began: (0, platform_js_1.now)(), running: this.check(base) });
        }
        if (!this.running().length)
            return undefined;
        if (!this.found) {
            let resolve;
            this.found = { promise: new Promise((done) => (resolve = done)), resolve };
        }
        return this.found.promise;
    }
    running() {
        return [...this.checks.values()].flatMap(({ running }) => running ?? []);
    }
    async check(base) {
        const reached = await this.ask(base, "/healthz", TIMEOUT).then(({ status, head }) => status === 200 || head.node !== "", () => false);
        if (reached)
            this.responded(base);
        this.checks.get(base).running = undefined;
        if (!reached && this.running().length)
            return;
        this.found?.resolve();
        this.found = undefined;
    }
    /** Asks a node that has just decided a call for the members, if they have changed. */
    refresh(base, tag) {
        if (tag !== this.tag && (0, platform_js_1.now)() >= this.learnAt && !/\/\/.*\//.test(base))
            this.learning = this.learn(base, tag);
    }
    async learn(base, tag) {
        this.learnAt = (0, platform_js_1.now)() + TIMEOUT + this.pause; // an edge runtime may drop the request without a trace
        try {
            const members = new Map(), { body } = await this.ask(base, "/v1/cluster", TIMEOUT);
            for (const { id, httpAddress } of body.nodes) {
                const other = (0, endpoints_js_1.neighbour)(base, httpAddress);
                if (other && !(this.secret && (0, endpoints_js_1.exposes)(other)))
                    members.set(other, id);
            }
            this.all = [...new Set([...this.given, ...members.keys()])];
            this.listed(members);
            [this.tag, this.learnAt, this.pause] = [tag, -Infinity, FIRST_PAUSE];
        }
        catch {
            this.learnAt = (0, platform_js_1.now)() + this.pause; // keep the known members, and ask again
            this.pause = Math.min(2 * this.pause, LONGEST_PAUSE);
        }
        this.asked = true;
    }
    /** Waits for the requests that are in flight. */
    async idle() {
        await Promise.all([this.learning, ...this.running()]);
    }
}
exports.Discovery = Discovery;
