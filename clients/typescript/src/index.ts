/**
 * Do something only once: a charge, an e-mail, a job.
 *
 *     import { onced } from "onced";
 *     const client = onced("http://127.0.0.1:4747");
 *     const receipt = await client.once({ key: `charge:${order.id}`, request: order }, () => bank.pay(order));
 *
 * However often this is called, and on however many machines, the bank is asked once. All
 * callers get the same receipt. By default it is replayed for a day, and the key never runs
 * again. See https://github.com/onced/onced.
 */
import { Cluster } from "./cluster.js";
import { configuredEndpoints } from "./endpoints.js";
import { Failed, NotStarted, OncedError } from "./errors.js";
import { Hold } from "./hold.js";
import { keyOf } from "./keys.js";
import { Namesakes } from "./namesakes.js";
import { networkOf } from "./network.js";
import { Nodes } from "./nodes.js";
import { Fetch, env, now } from "./platform.js";
import { askOnce } from "./probe.js";
import { Concrete, Recorded, checkWork, resultOf } from "./result.js";
import { currentTraceparent } from "./span.js";
import { TokenFile, tokenOf } from "./token.js";
import { Database, Isolation, Transaction } from "./tx.js";
import { Orm, TransactionOf, adapt } from "./txadapters.js";
import { UncommittedWrites, handlesAmong } from "./txarguments.js";
import { refuseInsideTx } from "./txnested.js";
import type { Connection, Pool } from "./txpg.js";
import type { Attempt, Call as CallOf, KeyRecord, Probe as ProbeOf } from "./types.js";
import { warnings } from "./warnings.js";

export { Conflict, Expired, Failed, InFlight, NotReplayable, NotStarted, OncedError, Refused, Unavailable, Uncertain, Unrecorded } from "./errors.js";
export type { Duration } from "./duration.js";
export { effectIdWith } from "./effectid.js";
export { keyOf } from "./keys.js";
export type { Fetch } from "./platform.js";
export { recorded } from "./result.js";
export type { Recorded } from "./result.js";
export type { Database, Isolation, OpenTransaction } from "./tx.js";
export type { TransactionOf } from "./txadapters.js";
export type { Connection, Pool } from "./txpg.js";
export type { Attempt, Finding, KeyRecord } from "./types.js";
export { version } from "./version.js";

/** A call that is to run once. */
export type Call = CallOf<Client>;
/** A call of `tx`. Without `isolation`, the database's default applies. */
export type TxCall = Call & { isolation?: Isolation | undefined };
/** Asks the service that does the work what happened to an uncertain key, and settles the key. */
export type Probe = ProbeOf<Client>;

/** The base URLs of nodes, the nearest first: in a list, or in one text with commas. */
export type Endpoints = string | readonly string[];

/** How to reach the cluster. */
export interface Options {
  /** The namespace of the keys. Default: "default". It is required if `ONCED_NAMESPACE` names another. */
  namespace?: string | undefined;
  /**
   * The credentials. Default: `ONCED_TOKEN`. Without TLS the token is sent only to this
   * machine.
   */
  token?: string | undefined;
  /**
   * For Node: a file with the token, which is read again when it changes. Default:
   * `ONCED_TOKEN_FILE`.
   */
  tokenFile?: string | undefined;
  /** For Node: a file with the CA certificates for https:// nodes. Default: `ONCED_CA_FILE`. */
  caFile?: string | undefined;
  /** For Node: a client certificate, with its key next to it. Default: `ONCED_CLIENT_CERT`. */
  certificate?: string | undefined;
  /** How many milliseconds a call may take to be decided. Default: 10,000. */
  budget?: number | undefined;
  /** After how many milliseconds the next node is tried. Default: 5,000. */
  tryTimeout?: number | undefined;
  /**
   * For how many milliseconds a call waits until its outcome is recorded. After that it throws
   * `Unrecorded`, and the client goes on in the background. Default: 30,000.
   */
  settleTimeout?: number | undefined;
  /**
   * The lineage of the cluster, as `onced status` shows it. Nodes of any other are not used. "any"
   * turns the check off. Default: `ONCED_LINEAGE`, or else that of the first node that responds.
   */
  lineage?: string | undefined;
  /**
   * Whether concurrent calls are joined into batches. A call on an idle client is sent at once.
   * Default: true with Node's own fetch or with `caFile`. If fetch is passed or replaced, as in
   * Next, the default is false, so that it sees each call.
   */
  batch?: boolean | undefined;
  /** The most requests in flight to one node; at least 8. Further calls queue. Default: 64. */
  maxConnections?: number | undefined;
  /**
   * Whether the client asks the nodes for the other nodes of the cluster, and uses them after
   * the endpoints. Default: true.
   */
  discovery?: boolean | undefined;
  /**
   * Returns the current span in the format of the header `traceparent`. The record keeps the
   * span of the call that did the work. Default: the active span of OpenTelemetry.
   */
  traceparent?: (() => string | undefined) | undefined;
  /** Sends the calls instead of the global fetch. */
  fetch?: Fetch | undefined;
}

/** The options of Client.wrap. */
export interface Wrapping<A extends unknown[]> extends Omit<Call, "key" | "request" | "redriveFor" | "correlationId" | "sentKey"> {
  /** Returns the key of a call: any printable text (see `keyOf`). */
  key: (...args: A) => string;
  /**
   * Returns what the caller wants done. It is not needed for a function with a single object as
   * its argument: then that object is the request.
   */
  request?: ((...args: A) => unknown) | undefined;
  /** Returns the id by which your logs know a call, or is the id of all calls. The record shows it. */
  correlationId?: string | ((...args: A) => string | undefined) | undefined;
  /**
   * Whether an unsettled record shows operators the text of a key that had to be hashed. The cluster's
   * log and backups then have it in clear. Default: false, since it may hold an address.
   */
  keepSentKey?: boolean | undefined;
}

/** The details of a resolution. */
export interface Resolution {
  /** Who has checked, for the audit trail. `reason` says how the result is known. */
  actor: string;
  reason: string;
  /** What callers get. */
  response?: unknown;
  /** Only with `failed`. */
  code?: string | undefined;
  /**
   * Allows `not_applied` before the lease has ended. It means that nothing the holder has sent
   * can still take effect.
   */
  sure?: boolean | undefined;
  /** For a key with an `effectId`: the verdict holds for every attempt with that id. */
  allAttempts?: boolean | undefined;
}

/**
 * A client of the cluster. Create one and reuse it, because it remembers which node answers.
 */
export class Client {
  /** For the other parts of this package. */
  readonly cluster: Cluster;
  private readonly namesakes: Namesakes;
  private readonly uncommittedWrites = new UncommittedWrites();

  constructor(endpoints?: Endpoints, options: Options = {}) {
    const warn = warnings(), nodes = configuredEndpoints(endpoints, warn);
    const given = options.token !== undefined || options.tokenFile !== undefined;
    const text = tokenOf((options.token ?? (given ? undefined : env("ONCED_TOKEN"))) || "");
    const file = text ? undefined : options.tokenFile ?? (given ? undefined : env("ONCED_TOKEN_FILE"));
    const { namespace, tryTimeout, discovery, lineage, traceparent } = options;
    const ignored = namespace === undefined || namespace === null ? env("ONCED_NAMESPACE") : undefined;
    if (ignored && ignored !== "default") {
      throw new TypeError(`ONCED_NAMESPACE is ${JSON.stringify(ignored)}, but this client takes its namespace only from the option namespace. If this program has already run, `
        + `set namespace: "default", because any other name moves its keys, and retries would run again. In a new program, set namespace: ${JSON.stringify(ignored)}`);
    }
    this.namesakes = Namesakes.of(options.fetch ?? globalThis, nodes, namespace ?? "default");
    this.cluster = new Cluster(new Nodes({
      endpoints: nodes, namespace: namespace ?? "default", token: file ? new TokenFile(file, warn) : text ? { get: () => text } : undefined, ...networkOf(options),
      tryTimeout: tryTimeout ?? 5000, discovery: discovery ?? true, lineage: lineage?.trim() || env("ONCED_LINEAGE"), traceparent: () => currentTraceparent(traceparent ?? undefined),
    }), options.budget ?? 10_000, options.settleTimeout ?? 30_000, warn);
    if (namespace === "") this.cluster.warn('the namespace is empty, so every call is refused: name one, or leave the option out for "default"');
    if (Object.hasOwn(options, "endpoints")) this.cluster.warn("the option endpoints is ignored: they come first, as in onced(endpoints, options)");
    if (typeof options === "string" || Array.isArray(options)) {
      this.cluster.warn('the second argument is ignored, because it is no object of options: write onced([first, second], { namespace: "shop" })');
    }
  }

  /**
   * Calls `run` if the work of the key has not been done, otherwise returns the recorded
   * result. Every caller gets it as it is recorded, so a Date is a string: `recorded` gives it
   * that type. If the result cannot be stored exactly, a warning says so, and a retry gets
   * `NotReplayable`.
   *
   * An error that `run` throws says what happened to the work: `NotStarted`, `Failed`, or any
   * other error. After any other error the outcome is not known, and the work does not run
   * again.
   */
  async once<T>(call: Call, run: (attempt: Attempt) => T | Promise<T>): Promise<T> {
    checkWork(run);
    if (call?.outsideDatabase !== true) refuseInsideTx(call?.operation);
    return await this.cluster.once(call, run);
  }

  /**
   * Like `once`, for work that is one PostgreSQL transaction. It commits a marker in the table
   * `onced_effects` with the work, so that a retry settles an uncertain key without a person.
   * `redriveFor` is 24 h by default.
   *
   * `db` is a Pool of node-postgres, a PrismaClient, a Drizzle database or a Knex instance. `run`
   * gets that library's transaction, and must have no effect outside it. If it throws, its
   * writes are undone: `Failed` is recorded, and any other error becomes the cause of a
   * `NotStarted`. With Prisma 8, pass a Pool, and create a client on the connection that `run` gets.
   */
  tx<H, T>(db: Database<H>, call: TxCall & Concrete<T>, run: (tx: H, attempt: Attempt) => T | Promise<T>): Promise<Recorded<Awaited<T>>>;
  tx<D extends Orm, T>(db: D, call: TxCall & Concrete<T>, run: (tx: TransactionOf<D>, attempt: Attempt) => T | Promise<T>): Promise<Recorded<Awaited<T>>>;
  tx<C extends Connection, T>(db: Pool<C>, call: TxCall & Concrete<T>, run: (db: C, attempt: Attempt) => T | Promise<T>): Promise<Recorded<Awaited<T>>>;
  tx<H, T>(db: Database<H>, call: TxCall, run: (tx: H, attempt: Attempt) => T | Promise<T>): Promise<T>;
  tx<D extends Orm, T>(db: D, call: TxCall, run: (tx: TransactionOf<D>, attempt: Attempt) => T | Promise<T>): Promise<T>;
  tx<C extends Connection, T>(db: Pool<C>, call: TxCall, run: (db: C, attempt: Attempt) => T | Promise<T>): Promise<T>;
  async tx(db: unknown, call: TxCall, run: (tx: unknown, attempt: Attempt) => unknown): Promise<unknown> {
    checkWork(run);
    const database = adapt(db, call.isolation), { namespace } = this.cluster.nodes;
    return this.cluster.withHold({ ...call, redriveFor: call.redriveFor ?? "24h" }, (hold) => new Transaction(database, hold, namespace, run, call.isolation).settle());
  }

  /**
   * Returns a function that runs once for each key:
   *
   *     const charge = client.wrap(async function charge(order: Order) {...}, { key: (order) => `charge:${order.id}` });
   *
   * The default operation is the name of the function. Set it yourself if your build shortens
   * names. A second function with the same name and keys is refused.
   */
  wrap<A extends unknown[], R>(run: (...args: A) => R | Promise<R>, how: Wrapping<A>): (...args: A) => Promise<R> {
    if ((how as Pick<Call, "redriveFor">).redriveFor !== undefined) throw new TypeError("a wrapped function cannot read its effectId: use redriveFor with once");
    const operation = how.operation ?? run.name;
    const definition = how.operation === undefined && typeof run === "function" ? this.namesakes.define(run, how.key) : undefined;
    const call = async (self: unknown, args: A): Promise<R> => {
      checkWork(run);
      if (how.outsideDatabase !== true) refuseInsideTx(operation);
      const [only] = args;
      if (!how.request && (args.length !== 1 || typeof only !== "object" || only === null)) {
        throw new TypeError(`${operation || "the function"} does not take one object: say what its request is, as in request: (id, amount) => ({ id, amount })`);
      }
      const text = how.key(...args), request = how.request ? how.request(...args) : only;
      const correlationId = typeof how.correlationId === "function" ? how.correlationId(...args) : how.correlationId;
      const sent = Number.isSafeInteger(text) || typeof text === "bigint" ? String(text) : text;
      const key = await keyOf(sent), sentKey = how.keepSentKey === true ? sent : undefined;
      if (definition) this.namesakes.use(definition, key);
      const once = (work: () => unknown): Promise<R> => this.cluster.once({ ...how, operation, key, request, correlationId, sentKey }, work) as Promise<R>;
      const work = (): unknown => run.apply(self, args), handles = how.outsideDatabase === true ? [] : handlesAmong(self, args);
      return await (handles.length ? this.uncommittedWrites.watch(handles, operation, `${operation} ${run}`, work, once) : once(work));
    };
    return function (this: unknown, ...args) {
      return call(this, args);
    };
  }

  /** Records that the work of an uncertain attempt was done. */
  async commit(key: string, token: string, response?: unknown): Promise<void> {
    await this.past(key, token).commit(response);
  }

  /** Records that the work of an uncertain attempt has failed, and must not be tried again. */
  async fail(key: string, token: string, code: string, response?: unknown, options?: { allAttempts?: boolean | undefined }): Promise<void> {
    const hold = this.past(key, token);
    if (options?.allAttempts) hold.attempt.redriveUntil = (await this.get(key)).redriveUntil;
    settled(await hold.fail(new Failed(code, response, options)));
  }

  /** Records that the work of an uncertain attempt was not done, and will not be. */
  async release(key: string, token: string): Promise<void> {
    settled(await this.past(key, token).release(new NotStarted()));
  }

  /**
   * Returns the record of a key as in the API. Throws `Refused` with the code
   * `idempotency_not_found` if there is none.
   */
  get(key: string): Promise<KeyRecord> {
    return this.cluster.get(key);
  }

  /** Makes sure that a key never starts, even if a request for it arrives later. */
  async cancel(key: string, reason: string): Promise<void> {
    await this.cluster.settle("cancel", "cancelled", { key, reason }, now() + this.cluster.budget);
  }

  /**
   * Records what happened to an uncertain key that somebody else held: its work is `committed`,
   * has `failed`, or was `not_applied` and will not be. This needs the role operator, which
   * also sees the token in `get`.
   */
  async resolve(key: string, token: string, verdict: "committed" | "failed" | "not_applied", { code, ...found }: Resolution): Promise<void> {
    if (verdict === "committed") found.response ??= null;
    if (found.response !== undefined) found.response = resultOf(found.response, this.cluster.warn).json;
    await this.cluster.resolve({ ...found, key, token, verdict, errorCode: code, allAttempts: found.allAttempts || undefined });
  }

  /**
   * Asks once what happened to a key, and settles it if the answer is certain. Returns the
   * record. Throws `Uncertain` with the reason if the key remains uncertain.
   */
  probe(key: string, probe: Probe): Promise<KeyRecord> {
    return askOnce(this.cluster, key, probe, this.cluster.budget);
  }

  /**
   * Waits for the work in the background, including that of middleware. Call it before the
   * program ends. Outcomes that are still unrecorded and claims that are not given back get one
   * more try, and are then logged.
   */
  idle(): Promise<void> {
    return this.cluster.idle();
  }

  /** How many outcomes wait in memory for the cluster to come back. */
  get unrecorded(): number {
    return this.cluster.backlog.size;
  }

  /** Returns what settles an attempt that has ended. */
  past(key: string, token: string): Hold {
    return new Hold(this.cluster, { status: 201, sent: 0, text: () => "", body: { record: { key }, token, attempt: 0, leaseRemainingMs: 0 } });
  }
}

/**
 * Creates a client. The endpoints are the base URLs of nodes, the nearest first. Default:
 * `ONCED_ENDPOINTS`.
 */
export const onced = (endpoints?: Endpoints, options?: Options): Client => new Client(endpoints, options);

function settled(error: OncedError): void {
  if (!(error instanceof Failed || error instanceof NotStarted)) throw error;
}
