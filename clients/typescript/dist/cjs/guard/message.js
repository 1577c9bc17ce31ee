"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.hasBody = exports.decodeHeaderAsUtf8 = exports.without = exports.header = exports.METHOD_OVERRIDE_HEADERS = exports.HEADER_NAME = exports.CORRELATION_HEADER = void 0;
exports.headerName = headerName;
exports.headerValues = headerValues;
exports.hopByHopNames = hopByHopNames;
exports.declaredLength = declaredLength;
exports.withOuter = withOuter;
const bytes_js_1 = require("../bytes.js");
exports.CORRELATION_HEADER = "X-Correlation-Id";
exports.HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/;
/** Headers that make some services treat a request as one with another method. */
exports.METHOD_OVERRIDE_HEADERS = ["X-Http-Method-Override", "X-Http-Method", "X-Method-Override"];
const headerNameCache = new Map(); // most requests have the same few
/** Returns the name of a header in the form Http-Header. */
function headerName(name) {
    let known = headerNameCache.get(name);
    if (known !== undefined)
        return known;
    known = name.toLowerCase().replace(/(^|-)[a-z]/g, (c) => c.toUpperCase());
    if (headerNameCache.size < 512 && name.length <= 64)
        headerNameCache.set(name, known);
    return known;
}
function headerValues(headers, name) {
    const values = [];
    for (const field of headers)
        if (field[0] === name)
            values.push(field[1]);
    return values;
}
const header = (headers, name) => headerValues(headers, name).join(", ");
exports.header = header;
const without = (headers, names) => headers.filter(([name]) => !names.includes(name));
exports.without = without;
const HOP_BY_HOP_HEADERS = ["Connection", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade"];
/** Returns the names of the headers that describe one connection, including those that the Connection header lists. */
function hopByHopNames(headers) {
    const listed = (0, exports.header)(headers, "Connection");
    return listed ? [...HOP_BY_HOP_HEADERS, ...listed.split(",").map((name) => headerName(name.trim()))] : HOP_BY_HOP_HEADERS;
}
/** Reads the bytes of a header as UTF-8. Returns undefined if they are not. */
const decodeHeaderAsUtf8 = (value) => (!/[\x80-\xff]/.test(value) || /[\u0100-\uffff]/.test(value) ? value : (0, bytes_js_1.fromUtf8)((0, bytes_js_1.toLatin1)(value)));
exports.decodeHeaderAsUtf8 = decodeHeaderAsUtf8;
const hasBody = (status) => status >= 200 && ![204, 205, 304].includes(status);
exports.hasBody = hasBody;
/** Returns the Content-Length, if there is a valid one. */
function declaredLength(headers) {
    const text = (0, exports.header)(headers, "Content-Length");
    return /^\d+$/.test(text) ? Number(text) : undefined;
}
/**
 * Returns the headers of a replay or refusal with those of outer middleware. Its own ones win,
 * except for CORS and the correlation id, which depend on who asks now, and for Vary and Link,
 * which add up.
 */
function withOuter(outer, own) {
    const kept = (0, exports.without)(own, outer.map(([name]) => name).filter((name) => name.startsWith("Access-Control-") || name === exports.CORRELATION_HEADER));
    const added = outer.filter(([name, value]) => ["Vary", "Link"].includes(name) && (0, exports.header)(own, name) && !`, ${(0, exports.header)(own, name)},`.includes(`, ${value},`));
    return [...added, ...(0, exports.without)(outer, ["Content-Length", "Content-Encoding", ...kept.map(([name]) => name)]), ...kept];
}
