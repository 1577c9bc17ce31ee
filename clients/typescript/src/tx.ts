// An effect and its marker in one PostgreSQL transaction.
import { Failed, NotStarted, OncedError, Uncertain, isVerdict } from "./errors.js";
import { Hold, replay } from "./hold.js";
import { Verbatim, rawJsonMember } from "./jsontext.js";
import { parseWithoutRounding } from "./rawjson.js";
import { Result, finished, resultOf } from "./result.js";
import { untag } from "./tags.js";
import { runMarkedAsInsideTx } from "./txnested.js";
import { SQL_MARK, SQL_OTHER_TABLES, SQL_READ, SQL_REVISIT, SQL_SAVEPOINT, SQL_SEARCH, SQL_STORE, SQL_SWITCH, SQL_UNDO } from "./txstatements.js";
import type { Attempt } from "./types.js";
import { messageOf } from "./warnings.js";

/** The isolation level of a transaction. */
export type Isolation = "read committed" | "repeatable read" | "serializable";

/** Adapts a PostgreSQL library for `tx`. H is the library's transaction. */
export interface Database<H> {
  /**
   * Calls `run` in a new transaction, never in a savepoint of another. Rolls back and throws the
   * error if `run` throws. Otherwise it commits, and throws unless PostgreSQL has confirmed that,
   * and without a warning if the library shows those.
   */
  transact(run: (tx: OpenTransaction<H>) => Promise<void>, isolation?: Isolation): Promise<void>;
}

/** A transaction of a `Database`. */
export interface OpenTransaction<H> {
  /**
   * Runs a statement with the parameters $1, $2 and so on. Returns the only column of its first
   * row, if it has one. Errors of PostgreSQL have its SQLSTATE in `code`.
   */
  query(statement: string, ...values: string[]): Promise<string | undefined>;
  /** Calls `use` with the library's transaction, which must refuse queries once `use` has ended. */
  lend<T>(use: (handle: H) => Promise<T>): Promise<T>;
}

/** The column `outcome`, after its namespace and key. It is the same in all languages. */
interface MarkerOutcome {
  verdict: "committed" | "failed";
  response?: unknown;
  responseOmitted?: true;
  errorCode?: string;
}

const CREATE_TABLE = "CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())";
/** By SQLSTATE. */
const REMEDIES: Record<string, string> = {
  "42P01": `; run ${CREATE_TABLE}`,
  "42P10": "; effect_id alone must be unique in onced_effects, or a retry runs the work again: run "
    + "CREATE UNIQUE INDEX ON onced_effects (effect_id), or move the rows of a partitioned table into a plain one",
};
const UNLOGGED_TABLE_MESSAGE = "onced_effects is unlogged, so a crash of PostgreSQL would lose its markers: run ALTER TABLE onced_effects SET LOGGED";
const SERIALIZATION_FAILURE = "40001";
const SAVEPOINT_GONE: unknown[] = ["25P01", "3B001"]; // no transaction, or another one
const MAX_BEGINS = 10;
const ROLL_BACK = new Error("nothing to commit");

class Ended extends Error {
  override message = "the function ended the transaction itself, so a part of its work may be committed: check that, then run onced resolve. Leave COMMIT and ROLLBACK to tx";
}

const resultToMarkerFields = ({ json }: Result): Partial<MarkerOutcome> => (json === undefined ? { responseOmitted: true } : { response: json });

const sqlState = (error: unknown): unknown => (error as { code?: unknown } | undefined)?.code;

const asNotStartedError = (cause: unknown, remedy = ""): NotStarted =>
  cause instanceof NotStarted
    ? cause
    : Object.assign(new NotStarted(`nothing was committed: ${messageOf(cause)}${remedy}`, { cause }), webFrameworkErrorFields(cause));

/** Returns the fields by which frameworks and guards know an error of http-errors or Hono, so that a 404 does not become a 500 or a doubt. */
function webFrameworkErrorFields(error: unknown): object {
  const { status, statusCode, expose, headers, res, getResponse } = Object(error) as Record<string, unknown>;
  if (typeof getResponse === "function") return { status, res, getResponse: getResponse.bind(error) };
  return typeof expose === "boolean" && typeof status === "number" && status === statusCode ? { status, statusCode, expose: false, headers } : {};
}

/** One attempt at a transaction. */
export class Transaction<H> {
  private readonly effectId: string;
  private markerSession?: string[]; // the result of SQL_MARK, once the marker is inserted
  private writtenOutcome?: { text: string; own: Result | Failed }; // the outcome that this attempt has tried to commit
  private markerExists = false; // another attempt has committed the marker
  private rolledBack = false; // the function's writes are certainly gone
  private endedByFunction = false; // the function has ended the transaction

  constructor(
    private readonly db: Database<H>, private readonly hold: Hold, private readonly namespace: string,
    private readonly run: (db: H, attempt: Attempt) => unknown, private readonly isolation?: Isolation,
  ) {
    this.effectId = String(hold.attempt.effectId);
  }

  /** Runs the function unless its marker exists, and settles the key. */
  async settle(): Promise<unknown> {
    const { hold } = this;
    let text: string, outcome: MarkerOutcome;
    try {
      text = await this.runOrReplayFromMarker();
      outcome = parseWithoutRounding(text || "{}") as MarkerOutcome;
      if (!["committed", "failed"].includes(outcome.verdict)) throw new Ended();
    } catch (cause) {
      const error = await hold.failWith(cause), { key, token } = hold.attempt;
      // Without a window, because each retry would find the same marker.
      throw cause instanceof Ended ? new Uncertain(`${key}: ${cause.message}`, key, token, { cause }) : error;
    }
    const own = text === this.writtenOutcome?.text ? this.writtenOutcome.own : undefined;
    if (own && !(own instanceof Failed)) return hold.record(own);
    // As text, because another language may have written numbers that JavaScript would round.
    const json = "response" in outcome ? new Verbatim(rawJsonMember(text, "response")) : undefined;
    if (outcome.verdict === "failed") {
      const failure = own ?? Object.assign(new Failed(outcome.errorCode, untag(outcome.response)), { replayed: true });
      throw await hold.fail(Object.assign(failure, { allAttempts: true }), json || outcome.responseOmitted ? { json } : undefined);
    }
    await hold.record({ json, first: untag(outcome.response) });
    return replay({ ...outcome, key: hold.attempt.key, status: "committed" }, hold.warn);
  }

  /** Returns the outcome of the committed marker. An error other than NotStarted is a doubt. */
  private async runOrReplayFromMarker(): Promise<string> {
    try {
      return (await this.transactUnlessMarkerExists("", (tx) => this.runAndStoreResult(tx))) ?? String(this.writtenOutcome?.text);
    } catch (e) {
      if (this.markerSession) return this.settleByMarkerAfterError(e);
      throw this.markerExists ? e : asNotStartedError(e, REMEDIES[String(sqlState(e))]);
    }
  }

  /**
   * Begins a transaction and inserts the marker. If one is committed already, it returns its
   * outcome. Otherwise it calls `then`, and commits unless that throws.
   */
  private async transactUnlessMarkerExists(outcome: string, then?: (tx: OpenTransaction<H>) => Promise<void>): Promise<string | undefined> {
    for (let begins = 1; ; begins++) {
      let inserted = false, found: string | undefined;
      try {
        await this.db.transact(async (tx) => {
          inserted = await this.insertMarker(tx, outcome);
          if (inserted) return then?.(tx);
          this.markerExists = true;
          found = await tx.query(SQL_READ, this.effectId);
          if (found === undefined) throw new Error("another attempt has committed the marker, but it is in another schema or hidden from this role");
          if (found === "") throw ROLL_BACK;
        }, this.isolation);
        return found;
      } catch (e) {
        if (found === "") return found;
        // With a serialization failure here, the other attempt has committed after our snapshot.
        if (inserted || sqlState(e) !== SERIALIZATION_FAILURE || begins === MAX_BEGINS) throw e;
      }
    }
  }

  /** Sends the first statements of a transaction. Returns false if another transaction has inserted the marker. */
  private async insertMarker(tx: OpenTransaction<H>, outcome: string): Promise<boolean> {
    await (this.markerSession ? tx.query(SQL_REVISIT, ...this.markerSession.slice(0, 2)) : tx.query(SQL_SAVEPOINT));
    if (this.hold.attempt.redrives && (await tx.query(SQL_OTHER_TABLES, this.effectId)) !== undefined) await tx.query(SQL_SEARCH);
    const marked = await tx.query(SQL_MARK, this.effectId, outcome);
    if (marked === undefined) return false;
    const session: string[] = JSON.parse(marked);
    if (session[3] === "u") throw new Error(UNLOGGED_TABLE_MESSAGE);
    this.markerSession ??= session;
    return true;
  }

  /** Runs the function, and writes its result into the marker. */
  private async runAndStoreResult(tx: OpenTransaction<H>): Promise<void> {
    const { attempt, warn } = this.hold;
    try {
      attempt.signal.throwIfAborted();
      const own = await tx.lend(async (handle) => resultOf(await runMarkedAsInsideTx(async () => finished(await this.run(handle, attempt))), warn));
      const text = this.encodeAndRememberOutcome(own, { verdict: "committed", ...resultToMarkerFields(own) });
      const previousSession = await tx.query(SQL_SWITCH, ...(this.markerSession ?? []).slice(0, 3));
      this.endedByFunction = previousSession === undefined || (await tx.query(SQL_STORE, text, this.effectId, ...JSON.parse(previousSession).slice(0, 2))) === undefined;
      if (this.endedByFunction) throw new Error("the marker is not in the transaction any more");
    } catch (e) {
      await tx.query(SQL_UNDO).then(() => (this.rolledBack = true), (fault: unknown) => (this.endedByFunction ||= SAVEPOINT_GONE.includes(sqlState(fault))));
      throw e;
    }
  }

  /** Settles after an error, in a new transaction, by what the marker says. */
  private async settleByMarkerAfterError(cause: unknown): Promise<string> {
    if (this.endedByFunction) {
      await this.transactUnlessMarkerExists(""); // what it wrote after its ROLLBACK may be there, so a marker without an outcome must stop redrives
      throw new Ended(undefined, { cause });
    }
    if (cause instanceof OncedError && cause.key) throw cause; // from another call inside the function, which had an effect outside
    if (isVerdict(cause) && cause instanceof Failed) {
      const response = cause.response === undefined ? {} : resultToMarkerFields(resultOf(cause.response, this.hold.warn));
      const text = this.encodeAndRememberOutcome(cause, { verdict: "failed", errorCode: cause.code, ...response });
      try {
        return (await this.transactUnlessMarkerExists(text)) ?? text;
      } catch (e) {
        cause = e;
      }
    } else if (this.rolledBack) {
      throw asNotStartedError(cause);
    }
    try {
      return String(await this.transactUnlessMarkerExists("", () => Promise.reject(ROLL_BACK)));
    } catch (e) {
      throw e === ROLL_BACK ? asNotStartedError(cause) : new Error(`the transaction may have been committed, and its marker cannot be read: ${messageOf(e)}`, { cause });
    }
  }

  /** Returns the text of the outcome that this attempt writes. */
  private encodeAndRememberOutcome(own: Result | Failed, outcome: MarkerOutcome): string {
    this.writtenOutcome = { own, text: JSON.stringify({ namespace: this.namespace, key: this.hold.attempt.key, ...outcome }) };
    return this.writtenOutcome.text;
  }
}
