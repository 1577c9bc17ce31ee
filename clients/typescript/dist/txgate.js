// Blocks the queries that a function of `tx` sends after it has ended. If one branch of
// Promise.all throws, the others go on, and would write after the rollback.
import { now } from "./platform.js";
const DRAIN_TIMEOUT = 2000; // ms that queries may follow each other after the function has returned
const DRAIN_MICROTASKS = 100; // microtasks in which an ORM gets a query to its connection
/** Admits queries while the function runs. */
export class TransactionQueryGate {
    constructor() {
        this.open = false;
        this.pending = new Set();
    }
    /** Throws if the function has ended. */
    throwIfClosed() {
        if (!this.open)
            throw new Error("the function of tx has ended, so this query would be outside its transaction: await it inside the function");
    }
    /** Sends a query of the function. */
    async sendQueryIfOpen(send) {
        this.throwIfClosed();
        const response = Promise.resolve(send());
        this.pending.add(response);
        try {
            return await response;
        }
        finally {
            this.pending.delete(response);
        }
    }
    /** Runs the function. Queries that it has not awaited still belong to its transaction. */
    async openWhileRunningThenDrain(use) {
        this.open = true;
        try {
            const value = await use(), deadline = now() + DRAIN_TIMEOUT;
            do {
                await Promise.allSettled(this.pending);
                for (let turn = 0; turn < DRAIN_MICROTASKS; turn++)
                    await undefined;
            } while (this.pending.size && now() < deadline);
            return value;
        }
        finally {
            this.open = false;
            await Promise.allSettled(this.pending);
        }
    }
}
