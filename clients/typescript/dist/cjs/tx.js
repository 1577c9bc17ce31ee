"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Transaction = void 0;
// An effect and its marker in one PostgreSQL transaction.
const errors_js_1 = require("./errors.js");
const hold_js_1 = require("./hold.js");
const jsontext_js_1 = require("./jsontext.js");
const result_js_1 = require("./result.js");
const tags_js_1 = require("./tags.js");
const txnested_js_1 = require("./txnested.js");
const txstatements_js_1 = require("./txstatements.js");
const warnings_js_1 = require("./warnings.js");
const TABLE = "CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())";
/** By SQLSTATE. */
const REMEDIES = {
    "42P01": `; run ${TABLE}`,
    "42P10": "; effect_id alone must be unique in onced_effects, or a retry runs the work again: run "
        + "CREATE UNIQUE INDEX ON onced_effects (effect_id), or move the rows of a partitioned table into a plain one",
};
const UNLOGGED = "onced_effects is unlogged, so a crash of PostgreSQL would lose its markers: run ALTER TABLE onced_effects SET LOGGED";
const SERIALIZATION_FAILURE = "40001";
const SAVEPOINT_GONE = ["25P01", "3B001"]; // no transaction, or another one
const MOST_BEGINS = 10;
const ROLL_BACK = new Error("nothing to commit");
class Ended extends Error {
    constructor() {
        super(...arguments);
        this.message = "the function ended the transaction itself, so a part of its work may be committed: check that, then run onced resolve. Leave COMMIT and ROLLBACK to tx";
    }
}
const membersOf = ({ json }) => (json === undefined ? { responseOmitted: true } : { response: json });
const sqlState = (error) => error?.code;
const notStarted = (cause, remedy = "") => cause instanceof errors_js_1.NotStarted ? cause : Object.assign(new errors_js_1.NotStarted(`nothing was committed: ${(0, warnings_js_1.messageOf)(cause)}${remedy}`, { cause }), statusOf(cause));
/** Returns the fields by which frameworks and guards know an error of http-errors or Hono, so that a 404 does not become a 500 or a doubt. */
function statusOf(error) {
    const { status, statusCode, expose, headers, res, getResponse } = Object(error);
    if (typeof getResponse === "function")
        return { status, res, getResponse: getResponse.bind(error) };
    return typeof expose === "boolean" && typeof status === "number" && status === statusCode ? { status, statusCode, expose: false, headers } : {};
}
/** One attempt at a transaction. */
class Transaction {
    constructor(db, hold, namespace, run, isolation) {
        this.db = db;
        this.hold = hold;
        this.namespace = namespace;
        this.run = run;
        this.isolation = isolation;
        this.marked = false; // another attempt has committed the marker
        this.undone = false; // the function's writes are certainly gone
        this.ended = false; // the function has ended the transaction
        this.id = String(hold.attempt.effectId);
    }
    /** Runs the function unless its marker exists, and settles the key. */
    async settle() {
        const { hold } = this;
        let text, outcome;
        try {
            text = await this.committed();
            outcome = JSON.parse(text || "{}");
            if (!["committed", "failed"].includes(outcome.verdict))
                throw new Ended();
        }
        catch (cause) {
            const error = await hold.failWith(cause), { key, token } = hold.attempt;
            // Without a window, because each retry would find the same marker.
            throw cause instanceof Ended ? new errors_js_1.Uncertain(`${key}: ${cause.message}`, key, token, { cause }) : error;
        }
        const own = text === this.written?.text ? this.written.own : undefined;
        if (own && !(own instanceof errors_js_1.Failed))
            return hold.record(own);
        // As text, because another language may have written numbers that JavaScript would round.
        const json = "response" in outcome ? new jsontext_js_1.Verbatim((0, jsontext_js_1.memberText)(text, "response")) : undefined;
        if (json && !own)
            (0, hold_js_1.warnRounded)(json.text, hold.warn);
        if (outcome.verdict === "failed") {
            const failure = own ?? Object.assign(new errors_js_1.Failed(outcome.errorCode, (0, tags_js_1.untag)(outcome.response)), { replayed: true });
            throw await hold.fail(Object.assign(failure, { allAttempts: true }), json || outcome.responseOmitted ? { json } : undefined);
        }
        await hold.record({ json, first: (0, tags_js_1.untag)(outcome.response) });
        return (0, hold_js_1.replay)({ ...outcome, key: hold.attempt.key, status: "committed" }, hold.warn);
    }
    /** Returns the outcome of the committed marker. An error other than NotStarted is a doubt. */
    async committed() {
        try {
            return (await this.mark("", (tx) => this.work(tx))) ?? String(this.written?.text);
        }
        catch (e) {
            if (this.began)
                return this.decide(e);
            throw this.marked ? e : notStarted(e, REMEDIES[String(sqlState(e))]);
        }
    }
    /**
     * Begins a transaction and inserts the marker. If one is committed already, it returns its
     * outcome. Otherwise it calls `then`, and commits unless that throws.
     */
    async mark(outcome, then) {
        for (let begins = 1;; begins++) {
            let inserted = false, found;
            try {
                await this.db.transact(async (tx) => {
                    inserted = await this.insert(tx, outcome);
                    if (inserted)
                        return then?.(tx);
                    this.marked = true;
                    found = await tx.query(txstatements_js_1.READ, this.id);
                    if (found === undefined)
                        throw new Error("another attempt has committed the marker, but it is in another schema or hidden from this role");
                    if (found === "")
                        throw ROLL_BACK;
                }, this.isolation);
                return found;
            }
            catch (e) {
                if (found === "")
                    return found;
                // With a serialization failure here, the other attempt has committed after our snapshot.
                if (inserted || sqlState(e) !== SERIALIZATION_FAILURE || begins === MOST_BEGINS)
                    throw e;
            }
        }
    }
    /** Sends the first statements of a transaction. Returns false if another transaction has inserted the marker. */
    async insert(tx, outcome) {
        await (this.began ? tx.query(txstatements_js_1.REVISIT, ...this.began.slice(0, 2)) : tx.query(txstatements_js_1.SAVEPOINT));
        if (this.hold.attempt.redrives && (await tx.query(txstatements_js_1.OTHER_TABLES, this.id)) !== undefined)
            await tx.query(txstatements_js_1.SEARCH);
        const marked = await tx.query(txstatements_js_1.MARK, this.id, outcome);
        if (marked === undefined)
            return false;
        const began = JSON.parse(marked);
        if (began[3] === "u")
            throw new Error(UNLOGGED);
        this.began ??= began;
        return true;
    }
    /** Runs the function, and writes its result into the marker. */
    async work(tx) {
        const { attempt, warn } = this.hold;
        try {
            attempt.signal.throwIfAborted();
            const own = await tx.lend(async (handle) => (0, result_js_1.resultOf)(await (0, result_js_1.finished)(await (0, txnested_js_1.insideTx)(() => this.run(handle, attempt))), warn));
            const text = this.prepare(own, { verdict: "committed", ...membersOf(own) });
            const was = await tx.query(txstatements_js_1.SWITCH, ...(this.began ?? []).slice(0, 3));
            this.ended = was === undefined || (await tx.query(txstatements_js_1.STORE, text, this.id, ...JSON.parse(was).slice(0, 2))) === undefined;
            if (this.ended)
                throw new Error("the marker is not in the transaction any more");
        }
        catch (e) {
            await tx.query(txstatements_js_1.UNDO).then(() => (this.undone = true), (fault) => (this.ended ||= SAVEPOINT_GONE.includes(sqlState(fault))));
            throw e;
        }
    }
    /** Settles after an error, in a new transaction, by what the marker says. */
    async decide(cause) {
        if (this.ended) {
            await this.mark(""); // what it wrote after its ROLLBACK may be there, so a marker without an outcome must stop redrives
            throw new Ended(undefined, { cause });
        }
        if (cause instanceof errors_js_1.OncedError && cause.key)
            throw cause; // from another call inside the function, which had an effect outside
        if ((0, errors_js_1.isVerdict)(cause) && cause instanceof errors_js_1.Failed) {
            const response = cause.response === undefined ? {} : membersOf((0, result_js_1.resultOf)(cause.response, this.hold.warn));
            const text = this.prepare(cause, { verdict: "failed", errorCode: cause.code, ...response });
            try {
                return (await this.mark(text)) ?? text;
            }
            catch (e) {
                cause = e;
            }
        }
        else if (this.undone) {
            throw notStarted(cause);
        }
        try {
            return String(await this.mark("", () => Promise.reject(ROLL_BACK)));
        }
        catch (e) {
            throw e === ROLL_BACK ? notStarted(cause) : new Error(`the transaction may have been committed, and its marker cannot be read: ${(0, warnings_js_1.messageOf)(e)}`, { cause });
        }
    }
    /** Returns the text of the outcome that this attempt writes. */
    prepare(own, outcome) {
        this.written = { own, text: JSON.stringify({ namespace: this.namespace, key: this.hold.attempt.key, ...outcome }) };
        return this.written.text;
    }
}
exports.Transaction = Transaction;
