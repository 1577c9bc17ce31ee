"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.HandshakeLimiter = void 0;
// Limits the connections that a batch queue is opening. A handshake costs a node as much as many calls, so a slow node must not get more of them.
const platform_js_1 = require("./platform.js");
const MAX_HANDSHAKES = 2;
const STALLED_AFTER = 3000; // ms after which a handshake no longer blocks another, because its packets may be lost
class HandshakeLimiter {
    constructor() {
        this.startTimes = []; // the oldest first
        this.hasFreeConnection = false; // a response has just freed a connection
        this.lastTimeout = { limit: 0, until: 0 };
    }
    /** Whether another request may be sent. */
    get allowsRequest() {
        const { startTimes } = this;
        return this.hasFreeConnection || startTimes.length < MAX_HANDSHAKES || startTimes[startTimes.length - MAX_HANDSHAKES] <= (0, platform_js_1.now)() - STALLED_AFTER;
    }
    /** Notes a request. If it has yet to get its connection, `ended` is called when it has, or never will. */
    trackHandshakeOfRequest(connecting, ended) {
        this.hasFreeConnection = false;
        if (!connecting)
            return;
        const at = (0, platform_js_1.now)();
        this.startTimes.push(at);
        void connecting.then(() => {
            this.startTimes.splice(this.startTimes.indexOf(at), 1);
            ended();
        });
    }
    noteConnectionFreed() {
        this.hasFreeConnection = true;
        this.lastTimeout.until = 0;
    }
    /** Notes that a connect took longer than `limit` milliseconds. */
    noteConnectTimeout(limit) {
        this.lastTimeout = { limit, until: (0, platform_js_1.now)() + STALLED_AFTER };
    }
    /** Reports whether a try would not get a connection within its limit, as the last connect shows. */
    connectTimedOutRecently(connectTimeout = Infinity) {
        return connectTimeout <= this.lastTimeout.limit && (0, platform_js_1.now)() < this.lastTimeout.until;
    }
}
exports.HandshakeLimiter = HandshakeLimiter;
