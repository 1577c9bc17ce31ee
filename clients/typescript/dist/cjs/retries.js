"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.retryScheduler = void 0;
// The rounds in which a process sends again what the cluster has not decided.
const idletimer_js_1 = require("./idletimer.js");
const platform_js_1 = require("./platform.js");
const transport_js_1 = require("./transport.js");
const ROUND_PAUSE = 1000; // ms between rounds, and up to as much again
/**
 * Runs all retry queues of the process together. A request keeps the process alive and the pause
 * does not, so there must be moments without any request, in which an idle process ends.
 */
class RetryScheduler {
    constructor() {
        this.queues = new Set();
        this.running = false;
        this.lastRoundEndedAt = -Infinity;
        this.logUnsentCalls = () => this.queues.forEach((queue) => queue.report());
    }
    addQueue(queue) {
        if (!this.queues.size && typeof process !== "undefined")
            process.on?.("exit", this.logUnsentCalls);
        this.queues.add(queue);
        this.scheduleNextRound();
    }
    removeQueue(queue) {
        this.queues.delete(queue);
        if (!this.queues.size && typeof process !== "undefined")
            process.off?.("exit", this.logUnsentCalls);
    }
    /** Is called while the program makes calls, when a round cannot be what keeps the process alive. */
    retryNowIfDue() {
        if (!this.running && (0, platform_js_1.now)() - this.lastRoundEndedAt >= ROUND_PAUSE)
            void this.retryAllQueues();
    }
    scheduleNextRound() {
        if (!this.running && this.queues.size) {
            this.timer ??= (0, idletimer_js_1.setUnrefTimeout)(() => void this.retryAllQueues(), (0, transport_js_1.msUntilAbortedConnectsEnd)() + ROUND_PAUSE * (1 + Math.random()));
        }
    }
    async retryAllQueues() {
        clearTimeout(this.timer);
        [this.timer, this.running] = [undefined, true];
        for (const urgent of [true, false]) {
            await Promise.allSettled([...this.queues].filter((queue) => queue.urgent === urgent).map((queue) => queue.retry()));
        }
        [this.running, this.lastRoundEndedAt] = [false, (0, platform_js_1.now)()];
        this.scheduleNextRound();
    }
}
exports.retryScheduler = new RetryScheduler();
