"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.onced = exports.Client = exports.version = exports.recorded = exports.keyOf = exports.effectIdWith = exports.Unrecorded = exports.Uncertain = exports.Unavailable = exports.Refused = exports.OncedError = exports.NotStarted = exports.NotReplayable = exports.InFlight = exports.Failed = exports.Expired = exports.Conflict = void 0;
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
const cluster_js_1 = require("./cluster.js");
const endpoints_js_1 = require("./endpoints.js");
const errors_js_1 = require("./errors.js");
const hold_js_1 = require("./hold.js");
const keys_js_1 = require("./keys.js");
const namesakes_js_1 = require("./namesakes.js");
const network_js_1 = require("./network.js");
const nodes_js_1 = require("./nodes.js");
const platform_js_1 = require("./platform.js");
const probe_js_1 = require("./probe.js");
const result_js_1 = require("./result.js");
const span_js_1 = require("./span.js");
const token_js_1 = require("./token.js");
const tx_js_1 = require("./tx.js");
const txadapters_js_1 = require("./txadapters.js");
const txarguments_js_1 = require("./txarguments.js");
const txnested_js_1 = require("./txnested.js");
const warnings_js_1 = require("./warnings.js");
var errors_js_2 = require("./errors.js");
Object.defineProperty(exports, "Conflict", { enumerable: true, get: function () { return errors_js_2.Conflict; } });
Object.defineProperty(exports, "Expired", { enumerable: true, get: function () { return errors_js_2.Expired; } });
Object.defineProperty(exports, "Failed", { enumerable: true, get: function () { return errors_js_2.Failed; } });
Object.defineProperty(exports, "InFlight", { enumerable: true, get: function () { return errors_js_2.InFlight; } });
Object.defineProperty(exports, "NotReplayable", { enumerable: true, get: function () { return errors_js_2.NotReplayable; } });
Object.defineProperty(exports, "NotStarted", { enumerable: true, get: function () { return errors_js_2.NotStarted; } });
Object.defineProperty(exports, "OncedError", { enumerable: true, get: function () { return errors_js_2.OncedError; } });
Object.defineProperty(exports, "Refused", { enumerable: true, get: function () { return errors_js_2.Refused; } });
Object.defineProperty(exports, "Unavailable", { enumerable: true, get: function () { return errors_js_2.Unavailable; } });
Object.defineProperty(exports, "Uncertain", { enumerable: true, get: function () { return errors_js_2.Uncertain; } });
Object.defineProperty(exports, "Unrecorded", { enumerable: true, get: function () { return errors_js_2.Unrecorded; } });
var effectid_js_1 = require("./effectid.js");
Object.defineProperty(exports, "effectIdWith", { enumerable: true, get: function () { return effectid_js_1.effectIdWith; } });
var keys_js_2 = require("./keys.js");
Object.defineProperty(exports, "keyOf", { enumerable: true, get: function () { return keys_js_2.keyOf; } });
var result_js_2 = require("./result.js");
Object.defineProperty(exports, "recorded", { enumerable: true, get: function () { return result_js_2.recorded; } });
var version_js_1 = require("./version.js");
Object.defineProperty(exports, "version", { enumerable: true, get: function () { return version_js_1.version; } });
/**
 * A client of the cluster. Create one and reuse it, because it remembers which node answers.
 */
class Client {
    constructor(endpoints, options = {}) {
        this.uncommittedWrites = new txarguments_js_1.UncommittedWrites();
        const warn = (0, warnings_js_1.warnings)(), nodes = (0, endpoints_js_1.configuredEndpoints)(endpoints, warn);
        const given = options.token !== undefined || options.tokenFile !== undefined;
        const text = (0, token_js_1.tokenOf)((options.token ?? (given ? undefined : (0, platform_js_1.env)("ONCED_TOKEN"))) || "");
        const file = text ? undefined : options.tokenFile ?? (given ? undefined : (0, platform_js_1.env)("ONCED_TOKEN_FILE"));
        const { namespace, tryTimeout, discovery, lineage, traceparent } = options;
        const ignored = namespace === undefined || namespace === null ? (0, platform_js_1.env)("ONCED_NAMESPACE") : undefined;
        if (ignored && ignored !== "default") {
            throw new TypeError(`ONCED_NAMESPACE is ${JSON.stringify(ignored)}, but this client takes its namespace only from the option namespace. If this program has already run, `
                + `set namespace: "default", because any other name moves its keys, and retries would run again. In a new program, set namespace: ${JSON.stringify(ignored)}`);
        }
        this.namesakes = namesakes_js_1.Namesakes.of(options.fetch ?? globalThis, nodes, namespace ?? "default");
        this.cluster = new cluster_js_1.Cluster(new nodes_js_1.Nodes({
            endpoints: nodes, namespace: namespace ?? "default", token: file ? new token_js_1.TokenFile(file, warn) : text ? { get: () => text } : undefined, ...(0, network_js_1.networkOf)(options),
            tryTimeout: tryTimeout ?? 5000, discovery: discovery ?? true, lineage: lineage?.trim() || (0, platform_js_1.env)("ONCED_LINEAGE"), traceparent: () => (0, span_js_1.currentTraceparent)(traceparent ?? undefined),
        }), options.budget ?? 10_000, options.settleTimeout ?? 30_000, warn);
        if (namespace === "")
            this.cluster.warn('the namespace is empty, so every call is refused: name one, or leave the option out for "default"');
        if (Object.hasOwn(options, "endpoints"))
            this.cluster.warn("the option endpoints is ignored: they come first, as in onced(endpoints, options)");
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
    async once(call, run) {
        (0, result_js_1.checkWork)(run);
        if (call?.outsideDatabase !== true)
            (0, txnested_js_1.refuseInsideTx)(call?.operation);
        return await this.cluster.once(call, run);
    }
    async tx(db, call, run) {
        (0, result_js_1.checkWork)(run);
        const database = (0, txadapters_js_1.adapt)(db, call.isolation), { namespace } = this.cluster.nodes;
        return this.cluster.withHold({ ...call, redriveFor: call.redriveFor ?? "24h" }, (hold) => new tx_js_1.Transaction(database, hold, namespace, run, call.isolation).settle());
    }
    /**
     * Returns a function that runs once for each key:
     *
     *     const charge = client.wrap(async function charge(order: Order) {...}, { key: (order) => `charge:${order.id}` });
     *
     * The default operation is the name of the function. Set it yourself if your build shortens
     * names. A second function with the same name and keys is refused.
     */
    wrap(run, how) {
        if (how.redriveFor !== undefined)
            throw new TypeError("a wrapped function cannot read its effectId: use redriveFor with once");
        const operation = how.operation ?? run.name;
        const definition = how.operation === undefined && typeof run === "function" ? this.namesakes.define(run, how.key) : undefined;
        const call = async (self, args) => {
            (0, result_js_1.checkWork)(run);
            if (how.outsideDatabase !== true)
                (0, txnested_js_1.refuseInsideTx)(operation);
            const [only] = args;
            if (!how.request && (args.length !== 1 || typeof only !== "object" || only === null)) {
                throw new TypeError(`${operation || "the function"} does not take one object: say what its request is, as in request: (id, amount) => ({ id, amount })`);
            }
            const text = how.key(...args), request = how.request ? how.request(...args) : only;
            const correlationId = typeof how.correlationId === "function" ? how.correlationId(...args) : how.correlationId;
            const sent = Number.isSafeInteger(text) || typeof text === "bigint" ? String(text) : text;
            const key = await (0, keys_js_1.keyOf)(sent), sentKey = how.keepSentKey === true ? sent : undefined;
            if (definition)
                this.namesakes.use(definition, key);
            const once = (work) => this.cluster.once({ ...how, operation, key, request, correlationId, sentKey }, work);
            const work = () => run.apply(self, args), handles = how.outsideDatabase === true ? [] : (0, txarguments_js_1.handlesAmong)(self, args);
            return await (handles.length ? this.uncommittedWrites.watch(handles, operation, `${operation} ${run}`, work, once) : once(work));
        };
        return function (...args) {
            return call(this, args);
        };
    }
    /** Records that the work of an uncertain attempt was done. */
    async commit(key, token, response) {
        await this.past(key, token).commit(response);
    }
    /** Records that the work of an uncertain attempt has failed, and must not be tried again. */
    async fail(key, token, code, response, options) {
        const hold = this.past(key, token);
        if (options?.allAttempts)
            hold.attempt.redriveUntil = (await this.get(key)).redriveUntil;
        settled(await hold.fail(new errors_js_1.Failed(code, response, options)));
    }
    /** Records that the work of an uncertain attempt was not done, and will not be. */
    async release(key, token) {
        settled(await this.past(key, token).release(new errors_js_1.NotStarted()));
    }
    /**
     * Returns the record of a key as in the API. Throws `Refused` with the code
     * `idempotency_not_found` if there is none.
     */
    get(key) {
        return this.cluster.get(key);
    }
    /** Makes sure that a key never starts, even if a request for it arrives later. */
    async cancel(key, reason) {
        await this.cluster.settle("cancel", "cancelled", { key, reason }, (0, platform_js_1.now)() + this.cluster.budget);
    }
    /**
     * Records what happened to an uncertain key that somebody else held: its work is `committed`,
     * has `failed`, or was `not_applied` and will not be. This needs the role operator, which
     * also sees the token in `get`.
     */
    async resolve(key, token, verdict, { code, ...found }) {
        if (verdict === "committed")
            found.response ??= null;
        if (found.response !== undefined)
            found.response = (0, result_js_1.resultOf)(found.response, this.cluster.warn).json;
        await this.cluster.resolve({ ...found, key, token, verdict, errorCode: code, allAttempts: found.allAttempts || undefined });
    }
    /**
     * Asks once what happened to a key, and settles it if the answer is certain. Returns the
     * record. Throws `Uncertain` with the reason if the key remains uncertain.
     */
    probe(key, probe) {
        return (0, probe_js_1.askOnce)(this.cluster, key, probe, this.cluster.budget);
    }
    /**
     * Waits for the work in the background, including that of middleware. Call it before the
     * program ends. Outcomes that are still unrecorded and claims that are not given back get one
     * more try, and are then logged.
     */
    idle() {
        return this.cluster.idle();
    }
    /** How many outcomes wait in memory for the cluster to come back. */
    get unrecorded() {
        return this.cluster.backlog.size;
    }
    /** Returns what settles an attempt that has ended. */
    past(key, token) {
        return new hold_js_1.Hold(this.cluster, { status: 201, sent: 0, text: () => "", body: { record: { key }, token, attempt: 0, leaseRemainingMs: 0 } });
    }
}
exports.Client = Client;
/**
 * Creates a client. The endpoints are the base URLs of nodes, the nearest first. Default:
 * `ONCED_ENDPOINTS`.
 */
const onced = (endpoints, options) => new Client(endpoints, options);
exports.onced = onced;
function settled(error) {
    if (!(error instanceof errors_js_1.Failed || error instanceof errors_js_1.NotStarted))
        throw error;
}
