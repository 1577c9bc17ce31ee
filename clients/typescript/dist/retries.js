// The rounds in which a process sends again what the cluster has not decided.
import { idleTimer } from "./idletimer.js";
import { now } from "./platform.js";
import { stillConnecting } from "./transport.js";
const PAUSE = 1000; // ms between rounds, and up to as much again
/**
 * Retries all backlogs of the process together. A request keeps the process alive and the pause
 * does not, so there must be moments without any request, in which an idle process ends.
 */
class Retries {
    constructor() {
        this.backlogs = new Set();
        this.running = false;
        this.ended = -Infinity;
        this.report = () => this.backlogs.forEach((backlog) => backlog.report());
    }
    add(backlog) {
        if (!this.backlogs.size && typeof process !== "undefined")
            process.on?.("exit", this.report);
        this.backlogs.add(backlog);
        this.schedule();
    }
    delete(backlog) {
        this.backlogs.delete(backlog);
        if (!this.backlogs.size && typeof process !== "undefined")
            process.off?.("exit", this.report);
    }
    /** Tells that the program is making calls, so that a round cannot be what keeps it alive. */
    hurry() {
        if (!this.running && now() - this.ended >= PAUSE)
            void this.round();
    }
    schedule() {
        if (!this.running && this.backlogs.size)
            this.timer ??= idleTimer(() => void this.round(), stillConnecting() + PAUSE * (1 + Math.random()));
    }
    async round() {
        clearTimeout(this.timer);
        [this.timer, this.running] = [undefined, true];
        for (const urgent of [true, false]) {
            await Promise.allSettled([...this.backlogs].filter((backlog) => backlog.urgent === urgent).map((backlog) => backlog.retry()));
        }
        [this.running, this.ended] = [false, now()];
        this.schedule();
    }
}
export const retries = new Retries();
