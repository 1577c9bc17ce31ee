"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Transaction = void 0;
// An effect and its marker in one PostgreSQL transaction.
const errors_js_1 = require("./errors.js");
const hold_js_1 = require("./hold.js");
const jsontext_js_1 = require("./jsontext.js");
const rawjson_js_1 = require("./rawjson.js");
const result_js_1 = require("./result.js");
const tags_js_1 = require("./tags.js");
const txnested_js_1 = require("./txnested.js");
const txstatements_js_1 = require("./txstatements.js");
const warnings_js_1 = require("./warnings.js");
const CREATE_TABLE = "CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())";
/** By SQLSTATE. */
const REMEDIES = {
    "42P01": `; run ${CREATE_TABLE}`,
    "42P10": "; effect_id alone must be unique in onced_effects, or a retry runs the work again: run "
        + "CREATE UNIQUE INDEX ON onced_effects (effect_id), or move the rows of a partitioned table into a plain one",
};
const UNLOGGED_TABLE_MESSAGE = "onced_effects is unlogged, so a crash of PostgreSQL would lose its markers: run ALTER TABLE onced_effects SET LOGGED";
const SERIALIZATION_FAILURE = "40001";
const SAVEPOINT_GONE = ["25P01", "3B001"]; // no transaction, or another one
const MAX_BEGINS = 10;
const ROLL_BACK = new Error("nothing to commit");
class Ended extends Error {
    constructor() {
        super(...arguments);
        this.message = "the function ended the transaction itself, so a part of its work may be committed: check that, then run onced resolve. Leave COMMIT and ROLLBACK to tx";
    }
}
const resultToMarkerFields = ({ json }) => (json === undefined ? { responseOmitted: true } : { response: json });
const sqlState = (error) => error?.code;
const asNotStartedError = (cause, remedy = "") => cause instanceof errors_js_1.NotStarted
    ? cause
    : Object.assign(new errors_js_1.NotStarted(`nothing was committed: ${(0, warnings_js_1.messageOf)(cause)}${remedy}`, { cause }), webFrameworkErrorFields(cause));
/** Returns the fields by which frameworks and guards know an error of http-errors or Hono, so that a 404 does not become a 500 or a doubt. */
function webFrameworkErrorFields(error) {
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
        this.markerExists = false; // another attempt has committed the marker
        this.rolledBack = false; // the function's writes are certainly gone
        this.endedByFunction = false; // the function has ended the transaction
        this.effectId = String(hold.attempt.effectId);
    }
    /** Runs the function unless its marker exists, and settles the key. */
    async settle() {
        const { hold } = this;
        let text, outcome;
        try {
            text = await this.runOrReplayFromMarker();
            outcome = (0, rawjson_js_1.parseWithoutRounding)(text || "{}");
            if (!["committed", "failed"].includes(outcome.verdict))
                throw new Ended();
        }
        catch (cause) {
            const error = await hold.failWith(cause), { key, token } = hold.attempt;
            // Without a window, because each retry would find the same marker.
            throw cause instanceof Ended ? new errors_js_1.Uncertain(`${key}: ${cause.message}`, key, token, { cause }) : error;
        }
        const own = text === this.writtenOutcome?.text ? this.writtenOutcome.own : undefined;
        if (own && !(own instanceof errors_js_1.Failed))
            return hold.record(own);
        // As text, because another language may have written numbers that JavaScript would round.
        const json = "response" in outcome ? new jsontext_js_1.Verbatim((0, jsontext_js_1.rawJsonMember)(text, "response")) : undefined;
        if (outcome.verdict === "failed") {
            const failure = own ?? Object.assign(new errors_js_1.Failed(outcome.errorCode, (0, tags_js_1.untag)(outcome.response)), { replayed: true });
            throw await hold.fail(Object.assign(failure, { allAttempts: true }), json || outcome.responseOmitted ? { json } : undefined);
        }
        await hold.record({ json, first: (0, tags_js_1.untag)(outcome.response) });
        return (0, hold_js_1.replay)({ ...outcome, key: hold.attempt.key, status: "committed" }, hold.warn);
    }
    /** Returns the outcome of the committed marker. An error other than NotStarted is a doubt. */
    async runOrReplayFromMarker() {
        try {
            return (await this.transactUnlessMarkerExists("", (tx) => this.runAndStoreResult(tx))) ?? String(this.writtenOutcome?.text);
        }
        catch (e) {
            if (this.markerSession)
                return this.settleByMarkerAfterError(e);
            throw this.markerExists ? e : asNotStartedError(e, REMEDIES[String(sqlState(e))]);
        }
    }
    /**
     * Begins a transaction and inserts the marker. If one is committed already, it returns its
     * outcome. Otherwise it calls `then`, and commits unless that throws.
     */
    async transactUnlessMarkerExists(outcome, then) {
        for (let begins = 1;; begins++) {
            let inserted = false, found;
            try {
                await this.db.transact(async (tx) => {
                    inserted = await this.insertMarker(tx, outcome);
                    if (inserted)
                        return then?.(tx);
                    this.markerExists = true;
                    found = await tx.query(txstatements_js_1.SQL_READ, this.effectId);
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
                if (inserted || sqlState(e) !== SERIALIZATION_FAILURE || begins === MAX_BEGINS)
                    throw e;
            }
        }
    }
    /** Sends the first statements of a transaction. Returns false if another transaction has inserted the marker. */
    async insertMarker(tx, outcome) {
        await (this.markerSession ? tx.query(txstatements_js_1.SQL_REVISIT, ...this.markerSession.slice(0, 2)) : tx.query(txstatements_js_1.SQL_SAVEPOINT));
        if (this.hold.attempt.redrives && (await tx.query(txstatements_js_1.SQL_OTHER_TABLES, this.effectId)) !== undefined)
            await tx.query(txstatements_js_1.SQL_SEARCH);
        const marked = await tx.query(txstatements_js_1.SQL_MARK, this.effectId, outcome);
        if (marked === undefined)
            return false;
        const session = JSON.parse(marked);
        if (session[3] === "u")
            throw new Error(UNLOGGED_TABLE_MESSAGE);
        this.markerSession ??= session;
        return true;
    }
    /** Runs the function, and writes its result into the marker. */
    async runAndStoreResult(tx) {
        const { attempt, warn } = this.hold;
        try {
            attempt.signal.throwIfAborted();
            const own = await tx.lend(async (handle) => (0, result_js_1.resultOf)(await (0, txnested_js_1.runMarkedAsInsideTx)(async () => (0, result_js_1.finished)(await this.run(handle, attempt))), warn));
            const text = this.encodeAndRememberOutcome(own, { verdict: "committed", ...resultToMarkerFields(own) });
            const previousSession = await tx.query(txstatements_js_1.SQL_SWITCH, ...(this.markerSession ?? []).slice(0, 3));
            this.endedByFunction = previousSession === undefined || (await tx.query(txstatements_js_1.SQL_STORE, text, this.effectId, ...JSON.parse(previousSession).slice(0, 2))) === undefined;
            if (this.endedByFunction)
                throw new Error("the marker is not in the transaction any more");
        }
        catch (e) {
            await tx.query(txstatements_js_1.SQL_UNDO).then(() => (this.rolledBack = true), (fault) => (this.endedByFunction ||= SAVEPOINT_GONE.includes(sqlState(fault))));
            throw e;
        }
    }
    /** Settles after an error, in a new transaction, by what the marker says. */
    async settleByMarkerAfterError(cause) {
        if (this.endedByFunction) {
            await this.transactUnlessMarkerExists(""); // what it wrote after its ROLLBACK may be there, so a marker without an outcome must stop redrives
            throw new Ended(undefined, { cause });
        }
        if (cause instanceof errors_js_1.OncedError && cause.key)
            throw cause; // from another call inside the function, which had an effect outside
        if ((0, errors_js_1.isVerdict)(cause) && cause instanceof errors_js_1.Failed) {
            const response = cause.response === undefined ? {} : resultToMarkerFields((0, result_js_1.resultOf)(cause.response, this.hold.warn));
            const text = this.encodeAndRememberOutcome(cause, { verdict: "failed", errorCode: cause.code, ...response });
            try {
                return (await this.transactUnlessMarkerExists(text)) ?? text;
            }
            catch (e) {
                cause = e;
            }
        }
        else if (this.rolledBack) {
            throw asNotStartedError(cause);
        }
        try {
            return String(await this.transactUnlessMarkerExists("", () => Promise.reject(ROLL_BACK)));
        }
        catch (e) {
            throw e === ROLL_BACK ? asNotStartedError(cause) : new Error(`the transaction may have been committed, and its marker cannot be read: ${(0, warnings_js_1.messageOf)(e)}`, { cause });
        }
    }
    /** Returns the text of the outcome that this attempt writes. */
    encodeAndRememberOutcome(own, outcome) {
        this.writtenOutcome = { own, text: JSON.stringify({ namespace: this.namespace, key: this.hold.attempt.key, ...outcome }) };
        return this.writtenOutcome.text;
    }
}
exports.Transaction = Transaction;
