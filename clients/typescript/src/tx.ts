// An effect and its marker in one PostgreSQL transaction.
import { Failed, NotStarted, OncedError, isVerdict } from "./errors.js";
import { Hold, replay, warnRounded } from "./hold.js";
import { Verbatim, memberText } from "./jsontext.js";
import { Result, finished, resultOf } from "./result.js";
import { untag } from "./tags.js";
import type { Attempt } from "./types.js";
import { messageOf } from "./warnings.js";

/** What `tx` needs of a pooled client of node-postgres. */
export interface Connection {
  query(text: string, values?: unknown[]): Promise<{ rowCount: number | null; rows: Record<string, unknown>[] }>;
  release(destroy?: boolean): void;
  on(event: "error", listener: () => void): unknown;
  off(event: "error", listener: () => void): unknown;
}

/** What `tx` needs of a Pool of node-postgres. */
export interface Pool<C extends Connection> {
  readonly totalCount: number;
  connect(): Promise<C>;
  /** Not called. The compiler infers C only if both overloads are here. */
  connect(callback: never): void;
}

/** The column `outcome`. It is the same in all languages. */
interface Outcome {
  verdict: "committed" | "failed";
  response?: unknown;
  responseOmitted?: true;
  errorCode?: string;
}

const MARK = "INSERT INTO onced_effects (effect_id) VALUES ($1) ON CONFLICT DO NOTHING";
const TABLE = "CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())";
const SERIALIZATION_FAILURE = "40001", UNDEFINED_TABLE = "42P01";
const SAVEPOINT_GONE: unknown[] = ["25P01", "3B001"];
const MOST_BEGINS = 10;

const membersOf = ({ json }: Result): Partial<Outcome> => (json === undefined ? { responseOmitted: true } : { response: json });

const sqlState = (error: unknown): unknown => (error as { code?: unknown } | undefined)?.code;

/** One attempt at a transaction. */
export class Transaction<C extends Connection> {
  private stage: "before" | "running" | "may have committed" = "before";
  private readonly id: string | undefined;
  private earlier?: Verbatim; // the response in an existing marker, which another language may have written

  constructor(private readonly pool: Pool<C>, private readonly hold: Hold, private readonly run: (db: C, attempt: Attempt) => unknown) {
    this.id = hold.attempt.effectId;
  }

  /** Runs the function unless its marker exists, and settles the key. */
  async settle(): Promise<unknown> {
    const { hold } = this;
    let outcome: Outcome, own: Result | Failed | undefined;
    try {
      [outcome, own] = await this.connected(async (db) => ((await this.mark(db)) ? this.work(db) : [await this.stored(db), undefined]));
    } catch (e) {
      throw await hold.failWith(await this.verdictOn(e));
    }
    const json = this.earlier ?? outcome.response;
    if (this.earlier) warnRounded(this.earlier.text, hold.warn);
    if (outcome.verdict === "failed") {
      const failure = own instanceof Failed ? own : Object.assign(new Failed(outcome.errorCode, untag(outcome.response)), { replayed: true });
      throw await hold.fail(Object.assign(failure, { allAttempts: true }), json !== undefined || outcome.responseOmitted ? { json } : undefined);
    }
    if (own && "first" in own) return hold.record(own);
    await hold.record({ json, first: untag(outcome.response) });
    return replay({ ...outcome, key: hold.attempt.key, status: "committed" }, hold.warn);
  }

  private async connected<T>(use: (db: C) => Promise<T>): Promise<T> {
    const db = await this.pool.connect();
    let broken = false;
    const broke = (): void => { broken = true; };
    db.on("error", broke); // without a listener a lost connection ends the process
    try {
      return await use(db);
    } catch (e) {
      await db.query("ROLLBACK").catch(broke);
      throw e;
    } finally {
      db.release(broken);
      db.off("error", broke);
    }
  }

  /** Begins, and reports whether the marker is new. This waits for a concurrent attempt. */
  private async mark(db: C): Promise<boolean> {
    for (let begins = 1; ; begins++) {
      await db.query("BEGIN");
      try {
        return (await db.query(MARK, [this.id])).rowCount === 1;
      } catch (e) {
        if (sqlState(e) !== SERIALIZATION_FAILURE || begins === MOST_BEGINS) throw e;
        await db.query("ROLLBACK");
      }
    }
  }

  private async stored(db: C): Promise<Outcome> {
    this.stage = "may have committed";
    const { rows } = await db.query("SELECT outcome FROM onced_effects WHERE effect_id = $1", [this.id]);
    await db.query("ROLLBACK");
    const text = String(rows[0]?.outcome ?? null), outcome = JSON.parse(text);
    if (!["committed", "failed"].includes(outcome?.verdict)) throw new Error(`the marker ${this.id} has no outcome: the function ended the transaction itself`);
    if ("response" in outcome) this.earlier = new Verbatim(memberText(text, "response"));
    return outcome;
  }

  private async work(db: C): Promise<[Outcome, Result | Failed]> {
    const { attempt, warn } = this.hold;
    let outcome: Outcome, own: Result | Failed;
    await db.query("SAVEPOINT onced_effect");
    attempt.signal.throwIfAborted();
    this.stage = "running";
    try {
      own = resultOf(await finished(await this.run(db, attempt)), warn);
      outcome = { verdict: "committed", ...membersOf(own) };
    } catch (e) {
      const fault = await db.query("ROLLBACK TO SAVEPOINT onced_effect").then(() => undefined, (fault: unknown) => fault);
      if (SAVEPOINT_GONE.includes(sqlState(fault))) throw await this.ended(db, e);
      if (!isVerdict(e) || !(e instanceof Failed)) throw e;
      if (fault) throw fault;
      own = e;
      outcome = { verdict: "failed", errorCode: e.code, ...(e.response !== undefined && membersOf(resultOf(e.response, warn))) };
    }
    const { rowCount } = await db.query("UPDATE onced_effects SET outcome = $2 WHERE effect_id = $1 AND outcome IS NULL", [this.id, JSON.stringify(outcome)]);
    this.stage = "may have committed";
    if (rowCount !== 1) throw await this.ended(db);
    await db.query("COMMIT");
    return [outcome, own];
  }

  /** What a function wrote after its own ROLLBACK may be there. A marker without an outcome stops redrives. */
  private async ended(db: C, cause?: unknown): Promise<Error> {
    this.stage = "may have committed";
    await db.query("ROLLBACK");
    await db.query(MARK, [this.id]);
    return new Error("the function ended the transaction itself: leave COMMIT and ROLLBACK to tx", { cause });
  }

  /** Returns NotStarted if the attempt certainly left nothing, otherwise an error that is a doubt. */
  private async verdictOn(cause: unknown): Promise<unknown> {
    if (this.stage === "may have committed" || (cause instanceof OncedError && cause.key)) return cause;
    if (this.stage === "running" && !(await this.unmarked())) return new Error("the transaction may have been committed", { cause });
    if (cause instanceof NotStarted) return cause;
    const remedy = this.stage === "before" && sqlState(cause) === UNDEFINED_TABLE ? `; run ${TABLE}` : "";
    return new NotStarted(`nothing was committed: ${messageOf(cause)}${remedy}`, { cause });
  }

  /** Looks for the marker with an INSERT, because a SELECT would not wait for a COMMIT under way. */
  private unmarked(): Promise<boolean> {
    return this.connected(async (db) => {
      await db.query("BEGIN; SET LOCAL lock_timeout = '5s'");
      const { rowCount } = await db.query(MARK, [this.id]);
      await db.query("ROLLBACK");
      return rowCount === 1;
    }).catch(() => false);
  }
}
