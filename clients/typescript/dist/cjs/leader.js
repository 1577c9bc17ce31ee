"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Leader = void 0;
const platform_js_1 = require("./platform.js");
const FIRST_PAUSE = 1000, LONGEST_PAUSE = 30_000; // ms between searches; it doubles while they find nothing
const SHUN = 30_000; // ms for which an endpoint that gave no answer is not asked
const FORWARDED = 8; // writes that pass a follower before a search
const DETOUR = 5; // ms that the leader may be further away: replays are best at the nearest node
const SAMPLES = 5; // on a busy machine a single round trip says little
/**
 * Finds the leader's endpoint, by the rules of docs/code/write-a-client.md. A write that goes there
 * saves the hop through a follower.
 */
class Leader {
    constructor(given, ask) {
        this.given = given;
        this.ask = ask;
        this.members = new Map(); // ids by endpoint, as the cluster lists them
        this.names = new Map(); // ids by endpoint, as they answered last
        this.varies = new Set(); // endpoints that have answered as different nodes
        this.shunned = new Map(); // until when
        this.forwarded = 0;
        this.searchAt = 0;
        this.pause = FIRST_PAUSE;
    }
    /** Notes which node has answered at an endpoint. */
    heard(base, name) {
        if ((this.names.get(base) ?? name) !== name)
            this.varies.add(base);
        this.names.set(base, name);
    }
    listed(members) {
        this.members = members;
        if (this.endpoint && !this.usable(this.endpoint))
            this.endpoint = undefined;
    }
    drop(base) {
        if (this.endpoint === base)
            this.endpoint = undefined;
    }
    shun(base) {
        this.shunned.set(base, (0, platform_js_1.now)() + SHUN);
    }
    /** Counts a write that the preferred endpoint has forwarded, and starts a search if one is due. */
    follow(base, leader) {
        if (++this.forwarded < FORWARDED || (0, platform_js_1.now)() < this.searchAt || this.endpoint || this.balancer(base))
            return;
        const { members } = this;
        // An address that the cluster does not list may be a balancer, which must not be bypassed.
        const peers = members.has(base) ? [...members.keys()].filter((other) => members.get(other) === leader) : this.given.filter((other) => !members.has(other));
        const candidates = peers.filter((other) => other !== base && this.usable(other));
        this.forwarded = 0;
        if (candidates.length)
            this.searching = this.search(base, candidates);
    }
    async search(preferred, candidates) {
        this.searchAt = Infinity;
        for (const base of candidates) {
            if ((await this.leadsNearby(base, preferred)) && this.usable(base) && !this.balancer(preferred)) {
                [this.endpoint, this.pause] = [base, FIRST_PAUSE];
                break;
            }
        }
        [this.forwarded, this.searchAt] = [0, (0, platform_js_1.now)() + this.pause];
        this.pause = Math.min(2 * this.pause, LONGEST_PAUSE);
    }
    async leadsNearby(base, preferred) {
        let far = await this.ask(base), near = Infinity; // this one also connects
        for (let i = 0; i < SAMPLES && far.leads; i++) {
            near = Math.min(near, (await this.ask(preferred)).took);
            far = await this.ask(base);
            if (far.leads && far.took <= near + DETOUR)
                return true;
        }
        return false;
    }
    balancer(base) {
        return new URL(base).pathname !== "/" || (this.varies.has(base) && this.members.get(base) !== this.names.get(base));
    }
    usable(base) {
        const known = this.members.has(base) || this.given.includes(base);
        return known && !this.balancer(base) && (this.shunned.get(base) ?? 0) <= (0, platform_js_1.now)();
    }
}
exports.Leader = Leader;
