import type { Duration } from "./duration.js";
import type { Warn } from "./warnings.js";

/** A call that is to run once. */
export interface Call<C = ProbingClient> {
  /** Identifies the call: 8 to 256 of `A-Z a-z 0-9 . _ : -`. `keyOf` makes one of any text. */
  key: string;
  /** The kind of work. */
  operation?: string | undefined;
  /** The names that `operation` had before it was renamed. Their records count as its own. */
  formerOperations?: readonly string[] | undefined;
  /**
   * The names of the fields that `request` has gained, at any depth. A record that lacks one counts
   * as the same while the field is null. In any other field, null differs from absence.
   */
  addedFields?: readonly string[] | undefined;
  /**
   * The names of the fields of `request` that its digest leaves out, such as a private one, and that cannot
   * change the work. Any other field that is known to be left out is refused. A name covers all below it.
   */
  unseenFields?: readonly string[] | undefined;
  /**
   * Says that the effect is outside the database, as a card's charge is, so a rollback does not undo it.
   * Without this, a call inside the function of `tx` is refused.
   */
  outsideDatabase?: boolean | undefined;
  /**
   * What the caller wants done. The same key with another request is a Conflict. Only its
   * digest is sent.
   */
  request?: unknown;
  /** How long the outcome is replayed. The default is set in the namespace. */
  ttl?: Duration | undefined;
  /**
   * How long the key stays claimed if this program dies. The default is set in the namespace.
   */
  lease?: Duration | undefined;
  /** How long to wait if another call is in progress. Without it InFlight is thrown at once. */
  wait?: Duration | undefined;
  /**
   * Finds out what happened if the key is uncertain. It is asked for as long as `wait` says,
   * and at least once, before Uncertain is thrown.
   */
  probe?: Probe<C> | undefined;
  /**
   * For how long after the first attempt a retry may run an uncertain key again: 1 s to 30
   * days. Every effect of the work must go to a receiver that runs the attempt's `effectId`
   * once, and remembers it for longer than this. Otherwise the effect can happen twice.
   */
  redriveFor?: Duration | undefined;
  /** The id by which your logs know this request: 1 to 128 printable ASCII characters. The record shows it. */
  correlationId?: string | undefined;
  /**
   * The text that `keyOf` has made the key of. The record shows it to operators until it is settled.
   * The cluster's log and backups have it in clear.
   */
  sentKey?: string | undefined;
  /** Ends the claim and the wait. Work that has started can check its own signal. */
  signal?: AbortSignal | undefined;
  /** Members of the reserve that only web frameworks need. */
  more?: Record<string, unknown> | undefined;
}

/** What guarded code can find out about its own run. */
export interface Attempt {
  key: string;
  /** A fencing token: pass it on to systems that can compare it. */
  token: string;
  /** 1 for the first attempt with the key. */
  number: number;
  /** With `redriveFor`: the id by which the receiver recognises this effect in every attempt. Send it with `effectIdWith`. */
  effectId?: string;
  /** How many earlier attempts had the same `effectId`. */
  redrives?: number;
  /** The end of the window for redrives, in the cluster's time. Absent if there will be none. */
  redriveUntil?: string;
  /** The attempt before. If it ended "lapsed" it may have run, so check before you start. */
  previous?: { attempt: number; ended: string };
  /**
   * Ends when the lease is lost and somebody else may hold the key, or when the caller's signal
   * ends.
   */
  signal: AbortSignal;
  /** Set it to choose how long this outcome is replayed. */
  ttl?: Duration | undefined;
}

/** Some members of a key's record as in the API (docs/reference/api.md). */
export interface KeyRecord {
  key: string;
  status: "pending" | "uncertain" | "committed" | "failed" | "released" | "cancelled" | "expired";
  attempt: number;
  version: number;
  /** Only for an uncertain key, and for callers that may resolve it. */
  token?: string;
  /** Set if the holder has reported that it does not know whether its work took effect. */
  doubtedAt?: string;
  /** What came back: a status, a timeout, or the type of an error. */
  doubtReason?: string;
  /** For operators, until the key is settled: the key as it was sent, if `key` is a digest of it. */
  sentKey?: string;
  correlationId?: string;
  /** Shown like the token. The receiver knows the work by this id, not by the key. */
  effectId?: string;
  redrives?: number;
  redriveUntil?: string;
  /** The key is uncertain, and a retry can still settle it. */
  redrivable?: boolean;
  /** Absent if a client of 0.9.0 or older has written the record. */
  digestVersion?: number;
  response?: unknown;
  /** The JSON pointers at which secret redaction has changed `response`. */
  redacted?: string[];
  errorCode?: string;
  [member: string]: unknown;
}

/** What the service knows about a key. */
export interface Finding {
  /**
   * `committed` or `failed` if the work has ended, `not_applied` if it never started. Anything
   * else settles nothing.
   */
  verdict?: string | undefined;
  /** What callers get. */
  response?: unknown;
  /** Only with `failed`. */
  errorCode?: string | undefined;
  /** The service will refuse the key, and its `effectId` if it has one, from now on. */
  final?: boolean | undefined;
}

/**
 * Asks the service that does the work what happened to an uncertain key, and settles the key:
 * docs/reference/semantics.md, section 14. A key is uncertain if its holder does not know the outcome or
 * has died. The service must know the work by the same key: pass it the attempt's `key`.
 */
export interface Probe<C = ProbingClient> {
  /**
   * A URL such as `http://shop/orders/by-key/{key}` that answers 200 and `{"verdict":
   * "committed", "response": {"id": "ch_1"}}`, or a function that returns the same. Every error
   * settles nothing. With `redriveFor` ask by `{effectId}`.
   */
  ask: string | ((record: KeyRecord) => Finding | undefined | Promise<Finding | undefined>);
  /**
   * How long the holder's doubt must have been known before a `not_applied` that is not final
   * counts. Choose the longest time in which a request that was sent can still take effect,
   * plus the replication lag of the data that the service reads for its answer. It counts from
   * this client's first question. By default such an answer never counts, because a key that is
   * released too early runs twice.
   */
  finalAfter?: Duration | undefined;
  /** Who settles the key, for the audit trail. */
  name?: string | undefined;
  /** Sent to the URL, such as credentials. */
  headers?: Record<string, string> | undefined;
  /** Set by the web middleware: the key that the caller sent, and the caller's identity. */
  asked?: { key: string; caller: string } | undefined;
  /**
   * The client that settles the key, with the role operator. By default it is the client that
   * makes the call.
   */
  client?: C | undefined;
}

/** What a probe needs of a cluster. */
export interface Settler {
  readonly nodes: { readonly namespace: string };
  readonly budget: number;
  readonly warn: Warn;
  getWithLogTime(key: string): Promise<[record: KeyRecord, readAt: string]>;
  resolve(body: Record<string, unknown>): Promise<KeyRecord>;
  doubtedFor(token: string): number;
}

/** What a probe needs of a client. */
export interface ProbingClient {
  readonly cluster: Settler;
}
