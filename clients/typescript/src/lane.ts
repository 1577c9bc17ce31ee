// A queue of tries of one kind for one node. It limits their connections, and joins those that wait into batches.
// Tries are joined, not calls: budget, retries and failover stay with each call.
// A slow node gets larger requests, not more: the handshakes of many clients would make a late cluster later.
import { BatchMode, batchOf, pauseAfter, resultsOf, retryAlone } from "./batch.js";
import { Handshakes } from "./handshakes.js";
import { idleTimer } from "./idletimer.js";
import { nextTurn, now, onAbort } from "./platform.js";
import type { Message, NodeResponse } from "./protocol.js";
import { ConnectTimeout, InFlight, NotSent, aborted } from "./transport.js";

/** How long a request in flight holds back a spare one, in ms. Each further one makes that four times as long. */
const LINGER = 10;
/** How long it holds back one that is not spare. It applies to full batches too once half of the connections are busy. The rest then last through an outage, in which replays go on. */
const LONG_LINGER = 500;
/** So many slow decisions that held others back earn a spare request, up to so many. A distant cluster needs them. */
const EARNED_BY = 32, MOST_SPARE = 3;
/** How long a request keeps its connection after its callers have left, in ms. Closing it would cost a slow node another handshake. */
const LATE = 3000;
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
  /** It must not keep the process alive, so its request ends with it. */
  background?: boolean;
  /** Is told if the try ends before its request. */
  watcher?: { outlived(request: Promise<unknown>): void };
}

/** What the lanes of a node share. */
export interface Link {
  send(message: Message, timeout: number): InFlight<NodeResponse>;
  /** Until then no batch is sent. */
  aloneUntil: number;
  /** Counts the decisions that were slow and held others back, since a connection last broke. */
  slow: number;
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
  leave?: (pending: Pending) => void;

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
    this.leave?.(this);
  }
}

export class Lane {
  private readonly joinable: Pending[] = [];
  private readonly single: Pending[] = [];
  private active = 0; // requests in flight
  private readonly began: number[] = []; // of those that came from `joinable`, the oldest first
  private moved = -Infinity; // when the node last decided a request
  private timer?: ReturnType<typeof setTimeout>;
  private readonly handshakes = new Handshakes();

  constructor(private readonly link: Link, private readonly connections: number, private readonly mode: BatchMode = "all") {}

  get idle(): boolean {
    return this.active === 0;
  }

  /** Whether one more try that is sent alone would have to wait for a response to another. */
  get full(): boolean {
    return this.active + this.single.length >= this.connections;
  }

  send(message: Try, join: boolean): Promise<NodeResponse> {
    return new Promise((resolve, reject) => {
      const pending = new Pending(message, resolve, reject), { signal, limit, parked, body = "" } = message;
      if (signal?.aborted) return pending.giveUp();
      if (!this.handshakes.allowed && this.handshakes.hopeless(message.connectTimeout)) return pending.fail(new ConnectTimeout(Number(message.connectTimeout)));
      if (signal) pending.unwatch = onAbort(signal, () => pending.giveUp());
      pending.timer = setTimeout(() => this.expire(pending, false), Math.ceil(limit + parked));
      (join && body.length <= LARGEST_ITEM && limit >= 5 * LINGER ? this.joinable : this.single).push(pending);
      this.advance();
    });
  }

  /** Sends what may be sent now, the oldest first. */
  readonly advance = (): void => {
    const { joinable, single } = this;
    while (this.active < this.connections) {
      while (joinable[0]?.done) joinable.shift();
      while (single[0]?.done) single.shift();
      if (!joinable.length && !single.length) break;
      const at = now(), alone = at < this.link.aloneUntil;
      const hold = !joinable.length ? Infinity : alone ? 0 : this.heldUntil() - at;
      if (!this.handshakes.allowed) return this.wakeIn(LINGER);
      if (hold <= 0 && !(single[0]?.queued < joinable[0].queued)) void this.carry(alone ? [joinable.shift()!] : joinable.splice(0, this.fitting()), !alone);
      else if (single.length) void this.carry([single.shift()!], false);
      else return this.wakeIn(Math.min(hold, LINGER));
    }
    clearTimeout(this.timer);
    this.timer = undefined;
  };

  private wakeIn(ms: number): void {
    this.timer ??= setTimeout(() => {
      this.timer = undefined;
      this.advance();
    }, Math.ceil(ms));
  }

  private heldUntil(): number {
    const { began } = this, latest = began.length ? began[began.length - 1] : -Infinity;
    if (began.length >= this.connections / 2) return latest + LONG_LINGER;
    if (this.joinable.length >= MOST_ITEMS) return -Infinity;
    const soonest = Math.max(latest, this.link.gatheringSince ?? -Infinity) + LINGER;
    if (!began.length || this.fitting() < this.joinable.length) return soonest; // waiting cannot make a full batch larger
    const spare = Math.min(Math.floor(this.link.slow / EARNED_BY), MOST_SPARE);
    let until = latest + (began.length > spare ? LONG_LINGER : LINGER * 4 ** (began.length - 1));
    // A node that decides nothing can still replay, so no try spends more than a quarter of its time here.
    for (const { done, queued, message } of this.joinable) if (!done) until = Math.min(until, queued + message.limit / 4);
    return Math.max(soonest, until);
  }

  /** Returns how many tries fit into the next batch. */
  private fitting(): number {
    let count = 0, size = 0;
    while (count < Math.min(this.joinable.length, MOST_ITEMS) && size < MOST_CHARACTERS) size += this.joinable[count++].message.body?.length ?? 0;
    return count;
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
    let closed = false; // a duplicate has left while it waited
    let decided = false;
    this.active++;
    if (holdsBack) this.began.push(began);
    for (let mode = this.mode; (tries = tries.filter((pending) => !pending.done)).length; mode = "all") {
      try {
        const response = await this.request(tries, mode);
        decided = response.status < 500;
        tries = this.handOut(tries, response, mode);
      } catch (e) {
        decided = false;
        if ((e as Error | undefined)?.name !== "AbortError") this.link.slow = 0; // the connections may all be gone
        closed = tries[0].message.parked > 0 && tries[0].done;
        for (const pending of tries) pending.fail(e);
        if (e instanceof ConnectTimeout && this.moved < began) this.turnAway(e);
      }
    }
    // Its place stays taken, or impatient callers would open one connection after another.
    if (closed && this.connections < Infinity) await new Promise<void>((rested) => idleTimer(rested, LATE));
    this.active--;
    if (holdsBack) this.began.splice(this.began.indexOf(began), 1);
    const held = holdsBack && this.joinable.length > 0;
    if (held && decided && now() - began >= LINGER) this.link.slow++;
    if (joined || held) this.link.gather(); // a lone caller is never delayed
    this.advance();
  }

  /** Sends the tries that wait for a connection to another node, as soon as connects of their own would have. */
  private turnAway(error: ConnectTimeout): void {
    this.handshakes.timedOut(error.limit);
    for (const pending of [...this.joinable, ...this.single]) {
      if (pending.ends === undefined && this.handshakes.hopeless(pending.message.connectTimeout)) pending.fail(error);
    }
  }

  /** Sends tries with the timeout of the most patient one. It occupies its connection until the result is settled. */
  private request(tries: Pending[], mode: BatchMode): Promise<NodeResponse> {
    let ends = -Infinity, aboard = tries.length, late: ReturnType<typeof setTimeout> | undefined;
    for (const pending of tries) ends = Math.max(ends, (pending.ends = this.endOf(pending)));
    const message = tries.length === 1 ? tries[0].message : batchOf(tries.map((pending) => pending.message), mode);
    const { response, connecting, stop } = this.link.send(message, ends - now() - message.parked);
    this.handshakes.sent(connecting, this.advance);
    const result = new Promise<NodeResponse>((resolve, reject) => {
      const end = (): void => {
        stop();
        reject(aborted()); // the connection counts as free even if a fetch ignores its signal
      };
      const leave = (pending: Pending): void => {
        pending.message.watcher?.outlived(result);
        if (--aboard) return;
        // The node must see a waiting duplicate leave, or it could grant the key to nobody.
        if (message.parked || this.connections === Infinity || tries.every((each) => each.message.background)) end();
        else late = setTimeout(end, LATE);
      };
      for (const pending of tries) pending.leave = leave;
      response.then((got) => {
        clearTimeout(late);
        this.handshakes.responded();
        resolve(got);
      }, (e) => {
        clearTimeout(late);
        reject(e);
      });
    });
    for (const pending of tries) if (pending.done) pending.leave?.(pending); // the transport itself has aborted its signal
    return result;
  }

  /** Gives each try its response, and returns those that must be sent in another batch. */
  private handOut(tries: Pending[], response: NodeResponse, mode: BatchMode): Pending[] {
    if (response.status < 500) this.moved = now();
    if (tries.length === 1) {
      if (tries[0].close()) tries[0].resolve(response);
      return [];
    }
    const results = resultsOf(response, tries.length), again: Pending[] = [];
    if (!results) this.link.aloneUntil = Math.max(this.link.aloneUntil, now() + pauseAfter(response));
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
