// Work that goes on beside the calls, so that `Client.idle` can wait for it.
export class Background {
    constructor() {
        this.running = 0;
        this.waiting = [];
        this.end = () => {
            if (--this.running === 0 && this.waiting.length)
                for (const resolve of this.waiting.splice(0))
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
            await new Promise((resolve) => this.waiting.push(resolve));
    }
}
