"use strict";
// Work that goes on beside the calls, so that `Client.idle` can wait for it.
Object.defineProperty(exports, "__esModule", { value: true });
exports.Background = void 0;
class Background {
    constructor() {
        this.running = 0;
        this.idleWaiters = [];
        this.end = () => {
            if (--this.running === 0 && this.idleWaiters.length)
                for (const resolve of this.idleWaiters.splice(0))
                    resolve();
        };
    }
    /** Counts one piece of work, until `end` is called. */
    begin() {
        this.running++;
    }
    start(work) {
        this.begin();
        work.then(this.end, this.end);
    }
    async idle() {
        while (this.running)
            await new Promise((resolve) => this.idleWaiters.push(resolve));
    }
}
exports.Background = Background;
