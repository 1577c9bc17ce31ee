"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.digest = exports.MAX_DEPTH = void 0;
exports.canonical = canonical;
exports.digestAtOnce = digestAtOnce;
const platform_js_1 = require("./platform.js");
exports.MAX_DEPTH = 64;
/**
 * Returns the canonical JSON of a value: RFC 8785, except that integers keep all digits. A
 * bigint is an integer. See docs/reference/semantics.md, "Requests: what counts as the same".
 */
function canonical(value, depth = 0) {
    if (typeof value?.toJSON === "function")
        value = value.toJSON();
    switch (typeof value) {
        case "bigint":
            return value.toString();
        case "number":
            if (!Number.isFinite(value))
                throw new TypeError(`the request has the number ${value}, and JSON has none such`);
            return String(value);
        case "string":
            if (!/[^ !#-[\]-\ud7ff]/.test(value))
                return `"${value}"`; // nothing to escape
            if (!value.isWellFormed())
                throw new TypeError("the request has half of a surrogate pair, which is no text");
            return JSON.stringify(value);
        case "boolean":
            return String(value);
        case "object":
            if (value === null)
                return "null";
            break;
        default:
            throw new TypeError(`the request has a ${typeof value}, and JSON has no form for it`);
    }
    if (depth === exports.MAX_DEPTH)
        throw new TypeError(`the request nests deeper than ${exports.MAX_DEPTH} levels`);
    if (Array.isArray(value))
        return `[${value.map((item) => canonical(item ?? null, depth + 1)).join()}]`;
    let members = "";
    for (const name of Object.keys(value).sort()) {
        const member = value[name];
        if (member !== undefined)
            members += `${members && ","}${canonical(name)}:${canonical(member, depth + 1)}`;
    }
    return `{${members}}`;
}
/** Returns the digest with which the cluster compares requests. */
const digest = async (request) => `sha256-${await (0, platform_js_1.sha256)(canonical(request ?? null))}`;
exports.digest = digest;
const NO_REQUEST = "sha256-74234e98afe7498fb5daf1f36ac2d78acc339464f950703b8c019892f982b90b"; // of null
/** Like digest, but undefined if that needs Web Crypto. */
function digestAtOnce(request) {
    if (request === undefined || request === null)
        return NO_REQUEST;
    const hash = (0, platform_js_1.sha256AtOnce)(canonical(request));
    return hash && `sha256-${hash}`;
}
