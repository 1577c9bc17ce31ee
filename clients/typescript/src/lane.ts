// A queue of tries of one kind for one node. It limits their connections, and joins those that wait into batches.
// Tries are joined, not calls: budget, retries and failover stay with each call.
import { BatchMode, batchOf, pauseAfter, resultsOf, retryAlone } from "./batch.js";
import { nextTurn, now, onAbort } from "./platform.js";
import type { Message, NodeResponse } from "./protocol.js";
import { InFlight, NotSent, aborted } from "./transport.js";

/** How long a request in flight holds back the next batch, in ms. This bounds what a slow call costs the others. */
const LINGER = 10;
/** The same once half of the connections are busy. The rest then last through an outage, in which replays go on. */
const LONG_LINGER = 500;
/** If the program was busy for longer than a timeout, a response that has arrived is read first. */
const GRACE = 10;
const MOST_ITEMS = 128, MOST_CHARACTERS = 64 << 10, LARGEST_ITEM = 16 << 10;

/** One try of a call. */
export interface Try extends Message {
  /** Milliseconds that the node has to decide. They count from when the queue last moved. */
  limit: number;
  /** When the call ends, by the monotonic clock. */
  deadline: number;
  signal?: AbortSignal;
}

/** What the lanes of a node share. */
export interface Link {
  send(message: Message, timeout: number): InFlight<NodeResponse>;
  /** Until then no batch is sent. */
  aloneUntil: number;
  /** Since when responses are being handed out. Their callers are about to make their next calls. */
  gatheringSince?: number;
  /** Sets gatheringSince, until the responses that have arrived are handed out. */
  gather(): void;
}

/** A try whose caller waits. */
class Pending {
  readonly queued = now();
  /** When the try ends. It is fixed once it has been sent. */
  ends?: number;
  done = false;
  timer?: ReturnType<typeof setTimeout>;
  unwatch?: () => void;
  /** Leaves the request that carries it. */
  leave?: () => void;

  constructor(readonly message: Try, readonly resolve: (response: NodeResponse) => void, private readonly reject: (error: unknown) => void) {}

  /** Reports whether it was still open. */
  close(): boolean {
    if (this.done) return false;
    clearTimeout(this.timer);
    this.unwatch?.();
    return (this.done = true);
  }

  fail(error: unknown): void {
    if (this.close()) this.reject(error);
  }

  giveUp(): void {
    this.fail(this.ends === undefined ? new NotSent(this.message.signal?.aborted ? "the call was aborted" : "no connection was free in time") : aborted());
    this.leave?.();
  }
}

export class Lane {
  private readonly joinable: Pending[] = [];
  private readonly single: Pending[] = [];
  private active = 0; // requests in flight
  private readonly began: number[] = []; // of those that came from `joinable`, the oldest first
  private moved = -Infinity; // when the node last decided a request
  private timer?: ReturnType<typeof setTimeout>;

  constructor(private readonly link: Link, private readonly connections: number, private readonly mode: BatchMode = "all") {}

  get idle(): boolean {
    return this.active === 0;
  }

  get full(): boolean {
    return this.active >= this.connections;
  }

  send(message: Try, join: boolean): Promise<NodeResponse> {
    return new Promise((resolve, reject) => {
      const pending = new Pending(message, resolve, reject), { signal, limit, parked, body = "" } = message;
      if (signal?.aborted) return pending.giveUp();
      if (signal) pending.unwatch = onAbort(signal, () => pending.giveUp());
      pending.timer = setTimeout(() => this.expire(pending, false), Math.ceil(limit + parked));
      (join && body.length <= LARGEST_ITEM && limit >= 5 * LINGER ? this.joinable : this.single).push(pending);
      this.advance();
    });
  }

  /** Sends what may be sent now, the oldest first. */
  advance(): void {
    const { joinable, single } = this;
    while (!this.full) {
      while (joinable[0]?.done) joinable.shift();
      while (single[0]?.done) single.shift();
      if (!joinable.length && !single.length) break;
      const at = now(), alone = at < this.link.aloneUntil;
      const hold = !joinable.length ? Infinity : alone ? 0 : this.heldUntil() - at;
      if (hold <= 0 && !(single[0]?.queued < joinable[0].queued)) void this.carry(alone ? [joinable.shift()!] : this.nextBatch(), !alone);
      else if (single.length) void this.carry([single.shift()!], false);
      else {
        this.timer ??= setTimeout(() => this.wake(), Math.ceil(Math.min(hold, LINGER)));
        return;
      }
    }
    clearTimeout(this.timer);
    this.timer = undefined;
  }

  private wake(): void {
    this.timer = undefined;
    this.advance();
  }

  private heldUntil(): number {
    const { began } = this, latest = began.length ? began[began.length - 1] : -Infinity;
    if (began.length >= this.connections / 2) return latest + LONG_LINGER;
    return this.joinable.length >= MOST_ITEMS ? -Infinity : Math.max(latest, this.link.gatheringSince ?? -Infinity) + LINGER;
  }

  private nextBatch(): Pending[] {
    let count = 0, size = 0;
    while (count < Math.min(this.joinable.length, MOST_ITEMS) && size < MOST_CHARACTERS) size += this.joinable[count++].message.body?.length ?? 0;
    return this.joinable.splice(0, count);
  }

  /** A try in a long queue does not count against the node while that works the queue off. */
  private endOf({ ends, queued, message: { limit, parked, deadline } }: Pending): number {
    return ends ?? Math.max(queued + limit + parked, Math.min(this.moved + limit + parked, deadline));
  }

  private expire(pending: Pending, graced: boolean): void {
    const left = this.endOf(pending) - now();
    if (left > GRACE) pending.timer = setTimeout(() => this.expire(pending, false), Math.ceil(left));
    else if (!graced) pending.timer = setTimeout(() => this.expire(pending, true), GRACE);
    else pending.giveUp();
  }

  /** Occupies one connection until the tries are answered. */
  private async carry(tries: Pending[], holdsBack: boolean): Promise<void> {
    const began = now(), joined = tries.length > 1;
    this.active++;
    if (holdsBack) this.began.push(began);
    for (let mode = this.mode; (tries = tries.filter((pending) => !pending.done)).length; mode = "all") {
      try {
        tries = this.handOut(tries, await this.request(tries, mode), mode);
      } catch (e) {
        for (const pending of tries) pending.fail(e);
      }
    }
    this.active--;
    if (holdsBack) this.began.splice(this.began.indexOf(began), 1);
    if (joined || (holdsBack && this.joinable.length)) this.link.gather(); // a lone caller is never delayed
    this.advance();
  }

  /** Sends tries with the timeout of the most patient one. The request ends when all their callers have left. */
  private request(tries: Pending[], mode: BatchMode): Promise<NodeResponse> {
    let ends = -Infinity, aboard = tries.length;
    for (const pending of tries) ends = Math.max(ends, (pending.ends = this.endOf(pending)));
    const message = tries.length === 1 ? tries[0].message : batchOf(tries.map((pending) => pending.message), mode);
    const { response, stop } = this.link.send(message, ends - now() - message.parked);
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        if (--aboard) return;
        stop();
        reject(aborted()); // the connection counts as free even if a fetch ignores its signal
      };
      for (const pending of tries) pending.leave = leave;
      response.then(resolve, reject);
      for (const pending of tries) if (pending.done) leave(); // the transport itself has aborted its signal
    });
  }

  /** Gives each try its response, and returns those that must be sent in another batch. */
  private handOut(tries: Pending[], response: NodeResponse, mode: BatchMode): Pending[] {
    if (response.status < 500) this.moved = now();
    if (tries.length === 1) {
      if (tries[0].close()) tries[0].resolve(response);
      return [];
    }
    const results = resultsOf(response, tries.length), again: Pending[] = [];
    if (!results && response.status !== 503) this.link.aloneUntil = now() + pauseAfter(response);
    const common = !results && retryAlone(response) ? "alone" : response;
    for (const [i, pending] of tries.entries()) {
      const result = results?.[i] ?? common;
      pending.leave = undefined;
      if (result === "joined" && mode !== "all") {
        again.push(pending);
      } else if (typeof result === "string") {
        if (response.head.node && !results) pending.ends = undefined; // the node applied nothing, so it queues like a new try
        this.single.push(pending);
      } else if (pending.close()) {
        // Each lease is checked in a turn of its own. Otherwise all checks would pass before the
        // first work starts, and work that blocks would let the next start after its lease.
        if (result.status === 201 || pending.message.op === "extend") nextTurn(() => pending.resolve(result));
        else pending.resolve(result);
      }
    }
    return again;
  }
}
