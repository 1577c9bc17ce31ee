"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Handshakes = void 0;
// Limits the connections that a lane is opening. A handshake costs a node as much as many calls, so a slow node must not get more of them.
const platform_js_1 = require("./platform.js");
const MOST = 2;
const PATIENCE = 3000; // ms after which a handshake makes room for another, because its packets may be lost
class Handshakes {
    constructor() {
        this.began = []; // the oldest first
        this.spare = false; // a response has just freed a connection
        this.exceeded = { limit: 0, until: 0 };
    }
    /** Whether another request may be sent. */
    get allowed() {
        const { began } = this;
        return this.spare || began.length < MOST || began[began.length - MOST] <= (0, platform_js_1.now)() - PATIENCE;
    }
    /** Notes a request. If it has yet to get its connection, `ended` is called when it has, or never will. */
    sent(connecting, ended) {
        this.spare = false;
        if (!connecting)
            return;
        const at = (0, platform_js_1.now)();
        this.began.push(at);
        void connecting.then(() => {
            this.began.splice(this.began.indexOf(at), 1);
            ended();
        });
    }
    responded() {
        this.spare = true;
        this.exceeded.until = 0;
    }
    /** Notes that a connect took longer than `limit` milliseconds. */
    timedOut(limit) {
        this.exceeded = { limit, until: (0, platform_js_1.now)() + PATIENCE };
    }
    /** Reports whether a try would not get a connection within its limit, as the last connect shows. */
    hopeless(connectTimeout = Infinity) {
        return connectTimeout <= this.exceeded.limit && (0, platform_js_1.now)() < this.exceeded.until;
    }
}
exports.Handshakes = Handshakes;
