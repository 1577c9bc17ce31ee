// Outcomes that could not be recorded in time. They are sent again for as long as the process lives.
import { Refused, Unavailable } from "./errors.js";
import type { Verbatim } from "./jsontext.js";
import { now } from "./platform.js";
import { RetryQueue, retryScheduler } from "./retries.js";
import { Warn, logError, logErrorListingKeys, messageOf } from "./warnings.js";

const MAX_OUTCOMES = 100_000, MAX_QUEUED_BYTES = 64 << 20; // the second is for their responses
const RESEND_TIMEOUT = 10_000; // ms; of one outcome in one round
const MAX_CONCURRENT_RESENDS = 256;
const MAX_CONCURRENT_BYTES = 2 << 20; // more would share a slow link until all of them time out

/** How work has ended. */
export interface Outcome {
  op: "commit" | "fail";
  /** The call without its response. It has the key and the fencing token. */
  body: Record<string, unknown>;
  /** "omitted": there was one, and it is not stored. */
  response?: Verbatim | "omitted";
  /** The cluster's generation when the key was granted. */
  generation: number;
  warn: Warn;
}

/** What an OutcomeRetryQueue needs of a cluster. Calls try each node once. */
export interface OutcomeRecorder {
  readonly namespace: string;
  record(outcome: Outcome, deadline: number): Promise<void>;
  /** Asks the cluster for its generation. */
  generation(deadline: number): Promise<number>;
  /** Waits for the requests that the calls have left behind. */
  idle(): Promise<void>;
}

/** Reports whether an error says nothing about the key, so that the same call may succeed later. */
export const isTemporary = (error: unknown): boolean => error instanceof Unavailable || (error as Refused | undefined)?.code === "unauthorized";

const outcomeQueueId = ({ body }: Pick<Outcome, "body">): string => `${body.key} ${body.token}`;
const resultJsonBytes = ({ response }: Outcome): number => (typeof response === "object" ? response.bytes : 0);
const describeOutcome = ({ op, body }: Outcome): string => `${body.key} (${op === "commit" ? "committed" : "failed"}, fencing token ${body.token})`;

export class OutcomeRetryQueue implements RetryQueue {
  readonly urgent = true;
  private readonly outcomes = new Map<string, Outcome>();
  private responseBytes = 0;
  private notBefore = 0; // by Retry-After

  constructor(private readonly cluster: OutcomeRecorder, private readonly maxOutcomes = MAX_OUTCOMES, private readonly maxBytes = MAX_QUEUED_BYTES) {}

  get size(): number {
    return this.outcomes.size;
  }

  has(key: string, token: string): boolean {
    return this.outcomes.has(outcomeQueueId({ body: { key, token } }));
  }

  /** Keeps an outcome: without its response if the responses would exceed their limit. */
  keep(outcome: Outcome, retryAfter = 0): void {
    this.forget(outcome);
    if (this.size >= this.maxOutcomes) {
      logError(`${describeOutcome(outcome)} is not recorded and is dropped, because ${this.size} outcomes already wait for the cluster: ${this.manualResolveHint}`);
      return;
    }
    if (this.responseBytes + resultJsonBytes(outcome) > this.maxBytes) {
      outcome.warn("too many results wait for the cluster, so further outcomes are kept without their result: a retry does not get it");
      outcome = { ...outcome, response: "omitted" };
    }
    this.outcomes.set(outcomeQueueId(outcome), outcome);
    this.responseBytes += resultJsonBytes(outcome);
    this.notBefore = now() + retryAfter;
    retryScheduler.addQueue(this);
  }

  /** Drops the outcome of this attempt, if one is kept. */
  forget(outcome: Outcome): void {
    const kept = this.size ? this.outcomes.get(outcomeQueueId(outcome)) : undefined;
    if (!kept) return;
    this.outcomes.delete(outcomeQueueId(kept));
    this.responseBytes -= resultJsonBytes(kept);
    if (!this.size) retryScheduler.removeQueue(this);
  }

  /** Sends the outcomes until one gets no decision within `timeout` milliseconds. */
  async flush(timeout = RESEND_TIMEOUT): Promise<void> {
    if (now() < this.notBefore) return;
    // Send one first, so that an outage costs one request in each round, however many outcomes wait.
    for (let count = 1; this.size; count = MAX_CONCURRENT_RESENDS) {
      const batch: Outcome[] = [];
      let bytes = 0;
      for (const outcome of this.outcomes.values()) if (batch.push(outcome) === count || (bytes += resultJsonBytes(outcome)) >= MAX_CONCURRENT_BYTES) break;
      let generationRequest: Promise<number> | undefined;
      const deadline = now() + timeout, generation = (): Promise<number> => (generationRequest ??= this.cluster.generation(deadline));
      if ((await Promise.all(batch.map((outcome) => this.resend(outcome, deadline, generation)))).includes(false)) return;
    }
  }

  /** Makes one round, and leaves no request behind. */
  async retry(): Promise<void> {
    await this.flush();
    await this.cluster.idle();
  }

  /** Reports whether the outcome has left the queue. */
  private async resend(outcome: Outcome, deadline: number, generation: () => Promise<number>): Promise<boolean> {
    try {
      // A restored cluster may have forgotten a later attempt that succeeded.
      if (outcome.op === "fail" && (await generation()) > outcome.generation) throw new Error("the cluster was restored from a backup since");
      await this.cluster.record(outcome, deadline);
    } catch (e) {
      if (!this.outcomes.has(outcomeQueueId(outcome))) return true; // it was settled meanwhile
      if (isTemporary(e)) {
        this.notBefore = now() + (e as Refused).retryAfter;
        const kept = this.outcomes.get(outcomeQueueId(outcome))!;
        this.outcomes.delete(outcomeQueueId(kept));
        this.outcomes.set(outcomeQueueId(kept), kept); // to the end, so that it cannot block the others
        return false;
      }
      if (!wasRecordedByEarlierTry(outcome, e)) logError(`${describeOutcome(outcome)} could not be recorded (${messageOf(e)}): ${this.manualResolveHint}`);
    }
    this.forget(outcome);
    return true;
  }

  /** Logs the outcomes that are left. */
  report(): void {
    logErrorListingKeys(
      "these outcomes are not recorded, and are lost when this process ends", [...this.outcomes.values()].map(describeOutcome), this.manualResolveHint,
    );
  }

  private get manualResolveHint(): string {
    return `check the record, and settle it with onced resolve -n ${this.cluster.namespace}`;
  }
}

/** Reports whether an error means that an earlier try, with the response that was dropped since, got through. */
function wasRecordedByEarlierTry({ op, response }: Outcome, error: unknown): boolean {
  const { code, record } = error as Refused;
  return response === "omitted" && code === "idempotency_already_settled" && record?.status === (op === "commit" ? "committed" : "failed") && !record.resolution;
}
