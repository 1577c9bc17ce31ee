// The rounds in which a process sends again what the cluster has not decided.
import { idleTimer } from "./idletimer.js";
import { now } from "./platform.js";
import { stillConnecting } from "./transport.js";

const PAUSE = 1000; // ms between rounds, and up to as much again

declare const process: Partial<Record<"on" | "off", (event: "exit", listener: () => void) => unknown>> | undefined;

/** A backlog of calls. */
export interface Retried {
  /** It goes before the others in each round. */
  readonly urgent: boolean;
  /** Makes one round, and leaves no request behind. */
  retry(): Promise<void>;
  /** Logs what is left. */
  report(): void;
}

/**
 * Retries all backlogs of the process together. A request keeps the process alive and the pause
 * does not, so there must be moments without any request, in which an idle process ends.
 */
class Retries {
  private readonly backlogs = new Set<Retried>();
  private timer?: ReturnType<typeof setTimeout>;
  private running = false;
  private ended = -Infinity;
  private readonly report = (): void => this.backlogs.forEach((backlog) => backlog.report());

  add(backlog: Retried): void {
    if (!this.backlogs.size && typeof process !== "undefined") process.on?.("exit", this.report);
    this.backlogs.add(backlog);
    this.schedule();
  }

  delete(backlog: Retried): void {
    this.backlogs.delete(backlog);
    if (!this.backlogs.size && typeof process !== "undefined") process.off?.("exit", this.report);
  }

  /** Tells that the program is making calls, so that a round cannot be what keeps it alive. */
  hurry(): void {
    if (!this.running && now() - this.ended >= PAUSE) void this.round();
  }

  private schedule(): void {
    if (!this.running && this.backlogs.size) this.timer ??= idleTimer(() => void this.round(), stillConnecting() + PAUSE * (1 + Math.random()));
  }

  private async round(): Promise<void> {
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
