"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Transaction = void 0;
// An effect and its marker in one PostgreSQL transaction.
const errors_js_1 = require("./errors.js");
const hold_js_1 = require("./hold.js");
const jsontext_js_1 = require("./jsontext.js");
const result_js_1 = require("./result.js");
const tags_js_1 = require("./tags.js");
const warnings_js_1 = require("./warnings.js");
const MARK = "INSERT INTO onced_effects (effect_id) VALUES ($1) ON CONFLICT DO NOTHING";
const TABLE = "CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())";
const SERIALIZATION_FAILURE = "40001", UNDEFINED_TABLE = "42P01";
const SAVEPOINT_GONE = ["25P01", "3B001"];
const MOST_BEGINS = 10;
const membersOf = ({ json }) => (json === undefined ? { responseOmitted: true } : { response: json });
const sqlState = (error) => error?.code;
/** One attempt at a transaction. */
class Transaction {
    constructor(pool, hold, run) {
        this.pool = pool;
        this.hold = hold;
        this.run = run;
        this.stage = "before";
        this.id = hold.attempt.effectId;
    }
    /** Runs the function unless its marker exists, and settles the key. */
    async settle() {
        const { hold } = this;
        let outcome, own;
        try {
            [outcome, own] = await this.connected(async (db) => ((await this.mark(db)) ? this.work(db) : [await this.stored(db), undefined]));
        }
        catch (e) {
            throw await hold.failWith(await this.verdictOn(e));
        }
        const json = this.earlier ?? outcome.response;
        if (this.earlier)
            (0, hold_js_1.warnRounded)(this.earlier.text, hold.warn);
        if (outcome.verdict === "failed") {
            const failure = own instanceof errors_js_1.Failed ? own : Object.assign(new errors_js_1.Failed(outcome.errorCode, (0, tags_js_1.untag)(outcome.response)), { replayed: true });
            throw await hold.fail(Object.assign(failure, { allAttempts: true }), json !== undefined || outcome.responseOmitted ? { json } : undefined);
        }
        if (own && "first" in own)
            return hold.record(own);
        await hold.record({ json, first: (0, tags_js_1.untag)(outcome.response) });
        return (0, hold_js_1.replay)({ ...outcome, key: hold.attempt.key, status: "committed" }, hold.warn);
    }
    async connected(use) {
        const db = await this.pool.connect();
        let broken = false;
        const broke = () => { broken = true; };
        db.on("error", broke); // without a listener a lost connection ends the process
        try {
            return await use(db);
        }
        catch (e) {
            await db.query("ROLLBACK").catch(broke);
            throw e;
        }
        finally {
            db.release(broken);
            db.off("error", broke);
        }
    }
    /** Begins, and reports whether the marker is new. This waits for a concurrent attempt. */
    async mark(db) {
        for (let begins = 1;; begins++) {
            await db.query("BEGIN");
            try {
                return (await db.query(MARK, [this.id])).rowCount === 1;
            }
            catch (e) {
                if (sqlState(e) !== SERIALIZATION_FAILURE || begins === MOST_BEGINS)
                    throw e;
                await db.query("ROLLBACK");
            }
        }
    }
    async stored(db) {
        this.stage = "may have committed";
        const { rows } = await db.query("SELECT outcome FROM onced_effects WHERE effect_id = $1", [this.id]);
        await db.query("ROLLBACK");
        const text = String(rows[0]?.outcome ?? null), outcome = JSON.parse(text);
        if (!["committed", "failed"].includes(outcome?.verdict))
            throw new Error(`the marker ${this.id} has no outcome: the function ended the transaction itself`);
        if ("response" in outcome)
            this.earlier = new jsontext_js_1.Verbatim((0, jsontext_js_1.memberText)(text, "response"));
        return outcome;
    }
    async work(db) {
        const { attempt, warn } = this.hold;
        let outcome, own;
        await db.query("SAVEPOINT onced_effect");
        attempt.signal.throwIfAborted();
        this.stage = "running";
        try {
            own = (0, result_js_1.resultOf)(await (0, result_js_1.finished)(await this.run(db, attempt)), warn);
            outcome = { verdict: "committed", ...membersOf(own) };
        }
        catch (e) {
            const fault = await db.query("ROLLBACK TO SAVEPOINT onced_effect").then(() => undefined, (fault) => fault);
            if (SAVEPOINT_GONE.includes(sqlState(fault)))
                throw await this.ended(db, e);
            if (!(0, errors_js_1.isVerdict)(e) || !(e instanceof errors_js_1.Failed))
                throw e;
            if (fault)
                throw fault;
            own = e;
            outcome = { verdict: "failed", errorCode: e.code, ...(e.response !== undefined && membersOf((0, result_js_1.resultOf)(e.response, warn))) };
        }
        const { rowCount } = await db.query("UPDATE onced_effects SET outcome = $2 WHERE effect_id = $1 AND outcome IS NULL", [this.id, JSON.stringify(outcome)]);
        this.stage = "may have committed";
        if (rowCount !== 1)
            throw await this.ended(db);
        await db.query("COMMIT");
        return [outcome, own];
    }
    /** What a function wrote after its own ROLLBACK may be there. A marker without an outcome stops redrives. */
    async ended(db, cause) {
        this.stage = "may have committed";
        await db.query("ROLLBACK");
        await db.query(MARK, [this.id]);
        return new Error("the function ended the transaction itself: leave COMMIT and ROLLBACK to tx", { cause });
    }
    /** Returns NotStarted if the attempt certainly left nothing, otherwise an error that is a doubt. */
    async verdictOn(cause) {
        if (this.stage === "may have committed" || (cause instanceof errors_js_1.OncedError && cause.key))
            return cause;
        if (this.stage === "running" && !(await this.unmarked()))
            return new Error("the transaction may have been committed", { cause });
        if (cause instanceof errors_js_1.NotStarted)
            return cause;
        const remedy = this.stage === "before" && sqlState(cause) === UNDEFINED_TABLE ? `; run ${TABLE}` : "";
        return new errors_js_1.NotStarted(`nothing was committed: ${(0, warnings_js_1.messageOf)(cause)}${remedy}`, { cause });
    }
    /** Looks for the marker with an INSERT, because a SELECT would not wait for a COMMIT under way. */
    unmarked() {
        return this.connected(async (db) => {
            await db.query("BEGIN; SET LOCAL lock_timeout = '5s'");
            const { rowCount } = await db.query(MARK, [this.id]);
            await db.query("ROLLBACK");
            return rowCount === 1;
        }).catch(() => false);
    }
}
exports.Transaction = Transaction;
