"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.settler = settler;
exports.askOnce = askOnce;
exports.untilKnown = untilKnown;
const duration_js_1 = require("./duration.js");
const errors_js_1 = require("./errors.js");
const platform_js_1 = require("./platform.js");
const rawjson_js_1 = require("./rawjson.js");
const responselimit_js_1 = require("./responselimit.js");
const result_js_1 = require("./result.js");
const LARGEST = 1.5 * responselimit_js_1.MAX_RESPONSE_BYTES; // limit for the characters of an answer
const FIRST_PAUSE = 50, LONGEST_PAUSE = 2000; // ms; pauses between questions are random, up to these limits
/** Codes of errors that a retry does not change. */
const LASTING = ["invalid_request", "unauthorized", "forbidden", "idempotency_not_found"];
/** How every guard begins the reason of such a doubt. */
const BARE_REFUSAL = /^the service responded with \d{3} without /;
/** Returns what settles the keys of cluster. */
function settler(cluster, { ask, client }) {
    if (typeof ask === "string" && !/^https?:\/\//.test(ask)) {
        throw new TypeError(`${JSON.stringify(ask)} is neither a function nor a URL such as http://shop/orders/by-key/{key}`);
    }
    const by = client?.cluster ?? cluster;
    if (by.nodes.namespace !== cluster.nodes.namespace)
        throw new TypeError("a probe's client must be of the same namespace as the client that makes the call");
    return by;
}
/**
 * Asks once, and returns the record of the key. Throws Uncertain with the reason if nothing was
 * settled. Only the attempt that was there before the question is settled.
 */
async function askOnce(cluster, key, probe, patience) {
    const by = settler(cluster, probe), [record, readAt] = await by.getWithLogTime(key);
    if (record.status !== "uncertain")
        return record;
    if (!record.token)
        throw (0, errors_js_1.refused)("forbidden", "a probe settles keys: its credentials need the role operator");
    const age = record.doubtedAt ? by.doubtedFor(record.token) : 0;
    const isAfterRefusal = Boolean(record.unbound) || BARE_REFUSAL.test(record.doubtReason ?? "");
    if (probe.asked && isAfterRefusal && Date.parse(readAt) < Date.parse(String(record.leaseExpiresAt))) {
        throw new errors_js_1.Uncertain(`${key}: after a refusal, the service is asked only when the lease has ended`, key);
    }
    const late = new AbortController(), asked = { ...record, ...probe.asked };
    const ask = async () => (typeof probe.ask === "string" ? question(probe.ask, probe, asked, late.signal) : probe.ask(asked));
    const over = async () => {
        await (0, platform_js_1.sleep)(patience, late.signal);
        throw new Error("it does not respond");
    };
    let found;
    try {
        found = (await Promise.race([ask(), over()])) ?? {};
    }
    catch (e) {
        throw new errors_js_1.Uncertain(`${key}: the service does not say what became of it: ${e?.message ?? e}`, key, undefined, { cause: e });
    }
    finally {
        late.abort();
    }
    const why = doubts(found, record, age, (0, duration_js_1.ms)(probe.finalAfter ?? 0));
    if (why)
        throw new errors_js_1.Uncertain(`${key}: ${why}`, key);
    // A function's response is a value like a result. That of a URL is JSON already.
    const isValue = typeof probe.ask !== "string" && !probe.asked && found.response !== undefined;
    return judge(by, record, isValue ? { ...found, response: (0, result_js_1.resultOf)(found.response, by.warn).json } : found, probe.name);
}
/**
 * Asks about an uncertain key until it is settled or `wait` has passed, and at least once. If
 * the outcome is still not known, the reason is added to doubt.
 */
async function untilKnown(cluster, call, probe, doubt) {
    const until = (0, platform_js_1.now)() + (0, duration_js_1.ms)(call.wait ?? 0);
    for (let pause = FIRST_PAUSE;; pause = Math.min(2 * pause, LONGEST_PAUSE)) {
        try {
            return await askOnce(cluster, call.key, probe, Math.max(until - (0, platform_js_1.now)(), cluster.budget));
        }
        catch (e) {
            const rest = Math.random() * pause;
            if (LASTING.includes(e.code) || (0, platform_js_1.now)() + rest >= until || call.signal?.aborted) {
                doubt.message += `; its probe could not settle it: ${e.message}`;
                return undefined;
            }
            await (0, platform_js_1.sleep)(rest, call.signal);
        }
    }
}
async function question(template, probe, record, signal) {
    const url = template.replace(/\{(key|caller|effectId)\}/g, (_, name) => {
        const value = String(record[name] ?? "");
        if (/[/\\]|^\.*$/.test(value))
            throw new Error(`the ${name} ${JSON.stringify(value)} would lead to another place`);
        return encodeURIComponent(value);
    });
    // An older answer may be wrong by now.
    const headers = { ...probe.headers, Accept: "application/json", "Cache-Control": "no-cache" };
    const answer = await fetch(url, { headers, signal, redirect: "manual", cache: "no-store" });
    const text = await answer.text();
    if (answer.status !== 200 || text.length > LARGEST)
        throw new Error(`it returned ${answer.status}, with ${text.length} characters`);
    const found = (0, rawjson_js_1.parseWithoutRounding)(text);
    if ((answer.headers.get("Age") ?? "0") !== "0" && found?.verdict !== "committed") {
        throw new Error("its response comes from a cache, and may be stale: turn off caching for the path");
    }
    return found;
}
/**
 * Returns why a finding does not settle the record, or undefined. If the service does not know
 * the key, it may still get the request: the request can be in progress, or the holder may be
 * about to send it. And if there was an earlier attempt, the service may mean that one when it
 * says failed.
 */
function doubts({ verdict, final }, record, age, finalAfter) {
    if (verdict === "committed" || (verdict === "failed" && record.attempt === 1))
        return undefined;
    if (verdict !== "failed" && verdict !== "not_applied")
        return "the service does not say what became of it";
    const what = verdict === "failed" ? "the service may mean the attempt before, which failed" : "the service has no trace of it yet";
    if (final === true)
        return undefined;
    if (record.effectId && (verdict === "not_applied" || record.redrives))
        return `${what}, and only a final response covers every attempt with its effectId`;
    if (!record.doubtedAt)
        return `${what}, and its holder never said that it had stopped: only a final response counts`;
    if (!(finalAfter > 0))
        return `${what}, and it is not known for how long a request can be under way: see finalAfter`;
    return age > finalAfter ? undefined : `${what}, and a request may still be under way`;
}
/**
 * Settles the attempt of the record. It does not set sure: before the lease has ended, only a
 * person may release a key.
 */
async function judge(by, { key, token, version, effectId }, { verdict, response, errorCode, final }, name = "") {
    const actor = name.replace(/[^ -~]/g, " ").slice(0, 200).trim() || "a probe";
    const body = { key, token, verdict, actor, reason: "the service says so" };
    if (effectId && final === true && verdict !== "committed")
        body.allAttempts = true;
    if (verdict === "not_applied")
        body.expectedVersion = version;
    else if (verdict === "failed" && /^[ -~]{1,128}$/.test(errorCode ?? ""))
        body.errorCode = errorCode;
    if (response !== undefined && verdict !== "not_applied") {
        try {
            return await by.resolve({ ...body, response });
        }
        catch (e) {
            // An error of JSON.stringify is not a refusal by a node.
            if (e instanceof errors_js_1.Refused && !["request_too_large", "invalid_request"].includes(e.code))
                throw e;
        }
    }
    return by.resolve(body); // the work was done: record it without the response
}
