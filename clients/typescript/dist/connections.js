// The connections to one node. Each kind of call has its own share, so that renewals and outcomes
// never wait behind claims, and claims never behind duplicates that wait for another attempt.
import { Lane } from "./lane.js";
import { nextTurn, now } from "./platform.js";
const OUTCOMES = ["commit", "fail", "release", "doubt"];
export class Connections {
    constructor(send, most, batches) {
        this.send = send;
        this.batches = batches;
        this.aloneUntil = 0;
        this.slow = 0;
        this.gatherings = 0;
        const quarter = Math.floor(most / 4), eighth = Math.floor(most / 8), one = most < Infinity ? 1 : Infinity;
        this.lanes = {
            claims: new Lane(this, quarter, "replays-first"), waits: new Lane(this, quarter - 1), outcomes: new Lane(this, quarter),
            renewals: new Lane(this, eighth), giveBacks: new Lane(this, one), others: new Lane(this, eighth),
        };
    }
    exchange(message) {
        const { op } = message, { claims, outcomes, renewals, giveBacks, others } = this.lanes;
        if (message.parked)
            return this.wait(message);
        const lane = op === "reserve" ? claims : op === "extend" ? renewals : OUTCOMES.includes(op) ? outcomes : op === "abandon" ? giveBacks : others;
        return lane.send(message, lane !== others && this.batches());
    }
    /**
     * A reserve that waits at the node occupies a connection. Under load it is first sent without
     * waiting, since most are no duplicates. If no connection is free, its caller polls.
     */
    async wait(message) {
        const { claims, waits } = this.lanes, join = this.batches(), began = now();
        if (join ? !waits.idle : waits.full) {
            const response = await claims.send({ ...message, parked: 0 }, join);
            const parked = Math.trunc(message.parked - (now() - began));
            if (response.body?.code !== "idempotency_in_flight" || waits.full || parked < 1)
                return response;
            message = { ...message, parked };
        }
        return waits.send({ ...message, body: `${message.body?.slice(0, -1)},"wait":"${message.parked}ms"}` }, false);
    }
    gather() {
        this.gatheringSince ??= now();
        this.gatherings++;
        nextTurn(() => {
            if (!--this.gatherings)
                this.gatheringSince = undefined;
            for (const lane of Object.values(this.lanes))
                lane.advance();
        });
    }
}
