"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.reasonOf = exports.CallersOriginalKeyField = exports.isValidCorrelationId = void 0;
exports.withDoubtReason = withDoubtReason;
exports.describeCauseChainTypes = describeCauseChainTypes;
const platform_js_1 = require("./platform.js");
const MAX_SENT_KEY_LENGTH = 255; // characters
const OMIT_SENT_KEY_FOR = 60_000; // ms
const MAX_CAUSE_DEPTH = 4; // errors that are looked at, each the cause of the one before
const isValidCorrelationId = (id) => typeof id === "string" && /^[ -~]{1,128}$/.test(id);
exports.isValidCorrelationId = isValidCorrelationId;
/** Sends keys as their callers sent them, unless a node of 0.3.0 or older has just refused one. */
class CallersOriginalKeyField {
    constructor() {
        this.omitUntil = -Infinity;
    }
    /** Returns the field `sentKey` of a reserve. */
    sanitizeOrOmit(sent, stored) {
        if (typeof sent !== "string" || !sent || sent === stored || (0, platform_js_1.now)() < this.omitUntil)
            return undefined;
        return [...sent.slice(0, 2 * MAX_SENT_KEY_LENGTH)].slice(0, MAX_SENT_KEY_LENGTH).join("").replace(/[\p{Surrogate}\p{Cc}]/gu, "\ufffd");
    }
    /** Takes the field out of a reserve if it was refused for it, and reports whether it was. */
    dropIfUnsupported({ code, detail }, reserve) {
        if (reserve.sentKey === undefined || code !== "invalid_request" || !detail.includes("sentKey is not a member"))
            return false;
        reserve.sentKey = undefined;
        this.omitUntil = (0, platform_js_1.now)() + OMIT_SENT_KEY_FOR;
        return true;
    }
}
exports.CallersOriginalKeyField = CallersOriginalKeyField;
const doubtReasons = new WeakMap();
/** Gives an error that this package has made the reason to record if it leaves a key uncertain. */
function withDoubtReason(error, reason) {
    doubtReasons.set(error, reason);
    return error;
}
/** Returns the reason of a doubt. It never has an error's text, which may hold secrets or a customer's data. */
const reasonOf = (error) => doubtReasons.get(error) ?? `the work ended with ${describeCauseChainTypes(error)}`;
exports.reasonOf = reasonOf;
/** Names the types of an error and of its causes, and says if it is a timeout. */
function describeCauseChainTypes(error) {
    const chain = [error];
    while (chain.length < MAX_CAUSE_DEPTH) {
        const { cause } = Object(chain[chain.length - 1]);
        if (cause === undefined)
            break;
        chain.push(cause);
    }
    const types = [...new Set(chain.map(errorTypeName))].join(", caused by ");
    return chain.some(isTimeout) ? `a timeout (${types})` : types;
}
function errorTypeName(error) {
    if (typeof error !== "object" || error === null)
        return typeof error;
    const { constructor, name } = error;
    // A DOMException tells its kind only by its name, as do the errors of some libraries.
    const type = ["Error", "DOMException"].includes(constructor?.name) && /^[A-Z][A-Za-z]*Error$/.test(name) ? name : constructor?.name;
    return typeof type === "string" && /^[\w$]+$/.test(type) ? type.slice(0, 40) : "an error";
}
function isTimeout(error) {
    const { name, code } = Object(error);
    return name === "TimeoutError" || (typeof code === "string" && /^(ETIMEDOUT|ECONNABORTED|UND_ERR_\w+_TIMEOUT)$/.test(code));
}
