"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Connections = void 0;
// The connections to one node. Each kind of call has its own share, so that renewals and outcomes
// never wait behind claims, and claims never behind duplicates that wait for another attempt.
const lane_js_1 = require("./lane.js");
const platform_js_1 = require("./platform.js");
const OUTCOME_OPS = ["commit", "fail", "release", "doubt"];
class Connections {
    constructor(send, maxConnections, isBatchingEnabled) {
        this.send = send;
        this.isBatchingEnabled = isBatchingEnabled;
        this.batchingDisabledUntil = 0;
        this.slowDecisions = 0;
        this.pendingDeliveries = 0;
        const quarter = Math.floor(maxConnections / 4), eighth = Math.floor(maxConnections / 8), one = maxConnections < Infinity ? 1 : Infinity;
        this.queues = {
            claims: new lane_js_1.BatchQueue(this, quarter, "replays-first"), waits: new lane_js_1.BatchQueue(this, quarter - 1), outcomes: new lane_js_1.BatchQueue(this, quarter),
            renewals: new lane_js_1.BatchQueue(this, eighth), abandons: new lane_js_1.BatchQueue(this, one), others: new lane_js_1.BatchQueue(this, eighth),
        };
    }
    exchange(message) {
        const { op } = message, { claims, outcomes, renewals, abandons, others } = this.queues;
        if (message.parked)
            return this.sendLongPollReserve(message);
        const queue = op === "reserve" ? claims : op === "extend" ? renewals : OUTCOME_OPS.includes(op) ? outcomes : op === "abandon" ? abandons : others;
        return queue.sendOrEnqueue(message, queue !== others && this.isBatchingEnabled());
    }
    /**
     * A reserve that waits at the node occupies a connection. Under load it is first sent without
     * waiting, since most are no duplicates. If no connection is free, its caller polls.
     */
    async sendLongPollReserve(message) {
        const { claims, waits } = this.queues, mayBatch = this.isBatchingEnabled(), began = (0, platform_js_1.now)();
        if (mayBatch ? !waits.hasNoRequestInFlight : waits.isAtConnectionLimit) {
            const response = await claims.sendOrEnqueue({ ...message, parked: 0 }, mayBatch);
            const parked = Math.trunc(message.parked - ((0, platform_js_1.now)() - began));
            if (response.body?.code !== "idempotency_in_flight" || waits.isAtConnectionLimit || parked < 1)
                return response;
            message = { ...message, parked };
        }
        return waits.sendOrEnqueue({ ...message, body: `${message.body?.slice(0, -1)},"wait":"${message.parked}ms"}` }, false);
    }
    delayBatchesUntilNextTurn() {
        this.deliveringSince ??= (0, platform_js_1.now)();
        this.pendingDeliveries++;
        (0, platform_js_1.nextTurn)(() => {
            if (!--this.pendingDeliveries)
                this.deliveringSince = undefined;
            for (const queue of Object.values(this.queues))
                queue.sendDueRequests();
        });
    }
}
exports.Connections = Connections;
