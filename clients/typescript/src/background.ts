// Work that goes on beside the calls, so that `Client.idle` can wait for it.

export class Background {
  private running = 0;
  private idleWaiters: (() => void)[] = [];

  /** Counts one piece of work, until `end` is called. */
  begin(): void {
    this.running++;
  }

  readonly end = (): void => {
    if (--this.running === 0 && this.idleWaiters.length) for (const resolve of this.idleWaiters.splice(0)) resolve();
  };

  start(work: Promise<unknown>): void {
    this.begin();
    work.then(this.end, this.end);
  }

  async idle(): Promise<void> {
    while (this.running) await new Promise<void>((resolve) => this.idleWaiters.push(resolve));
  }
}
