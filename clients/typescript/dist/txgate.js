// Keeps what a function of `tx` has left running away from its connection. If one branch of
// Promise.all throws, the others go on, and would write after the rollback.
import { now } from "./platform.js";
const PATIENCE = 2000; // ms that queries may follow each other after the function has returned
const TURNS = 100; // microtasks in which an ORM gets a query to its connection
/** Admits queries while the function runs. */
export class Gate {
    constructor() {
        this.open = false;
        this.pending = new Set();
    }
    /** Throws if the function has ended. */
    admit() {
        if (!this.open)
            throw new Error("the function of tx has ended, so this query would be outside its transaction: await it inside the function");
    }
    /** Sends a query of the function. */
    async pass(send) {
        this.admit();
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
    async during(use) {
        this.open = true;
        try {
            const value = await use(), deadline = now() + PATIENCE;
            do {
                await Promise.allSettled(this.pending);
                for (let turn = 0; turn < TURNS; turn++)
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
