// The rounds in which a process sends again what the cluster has not decided.
import { setUnrefTimeout } from "./idletimer.js";
import { now } from "./platform.js";
import { msUntilAbortedConnectsEnd } from "./transport.js";

const ROUND_PAUSE = 1000; // ms between rounds, and up to as much again

declare const process: Partial<Record<"on" | "off", (event: "exit", listener: () => void) => unknown>> | undefined;

/** A queue of calls to send again. */
export interface RetryQueue {
  /** It goes before the others in each round. */
  readonly urgent: boolean;
  /** Makes one round, and leaves no request behind. */
  retry(): Promise<void>;
  /** Logs what is left. */
  report(): void;
}

/**
 * Runs all retry queues of the process together. A request keeps the process alive and the pause
 * does not, so there must be moments without any request, in which an idle process ends.
 */
class RetryScheduler {
  private readonly queues = new Set<RetryQueue>();
  private timer?: ReturnType<typeof setTimeout>;
  private running = false;
  private lastRoundEndedAt = -Infinity;
  private readonly logUnsentCalls = (): void => this.queues.forEach((queue) => queue.report());

  addQueue(queue: RetryQueue): void {
    if (!this.queues.size && typeof process !== "undefined") process.on?.("exit", this.logUnsentCalls);
    this.queues.add(queue);
    this.scheduleNextRound();
  }

  removeQueue(queue: RetryQueue): void {
    this.queues.delete(queue);
    if (!this.queues.size && typeof process !== "undefined") process.off?.("exit", this.logUnsentCalls);
  }

  /** Is called while the program makes calls, when a round cannot be what keeps the process alive. */
  retryNowIfDue(): void {
    if (!this.running && now() - this.lastRoundEndedAt >= ROUND_PAUSE) void this.retryAllQueues();
  }

  private scheduleNextRound(): void {
    if (!this.running && this.queues.size) {
      this.timer ??= setUnrefTimeout(() => void this.retryAllQueues(), msUntilAbortedConnectsEnd() + ROUND_PAUSE * (1 + Math.random()));
    }
  }

  private async retryAllQueues(): Promise<void> {
    clearTimeout(this.timer);
    [this.timer, this.running] = [undefined, true];
    for (const urgent of [true, false]) {
      await Promise.allSettled([...this.queues].filter((queue) => queue.urgent === urgent).map((queue) => queue.retry()));
    }
    [this.running, this.lastRoundEndedAt] = [false, now()];
    this.scheduleNextRound();
  }
}

export const retryScheduler = new RetryScheduler();
