import { fromUtf8, toLatin1 } from "../bytes.js";
export const CORRELATION_HEADER = "X-Correlation-Id";
export const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/;
/** Headers that make some services treat a request as one with another method. */
export const METHOD_OVERRIDE_HEADERS = ["X-Http-Method-Override", "X-Http-Method", "X-Method-Override"];
const headerNameCache = new Map(); // most requests have the same few
/** Returns the name of a header in the form Http-Header. */
export function headerName(name) {
    let known = headerNameCache.get(name);
    if (known !== undefined)
        return known;
    known = name.toLowerCase().replace(/(^|-)[a-z]/g, (c) => c.toUpperCase());
    if (headerNameCache.size < 512 && name.length <= 64)
        headerNameCache.set(name, known);
    return known;
}
export function headerValues(headers, name) {
    const values = [];
    for (const field of headers)
        if (field[0] === name)
            values.push(field[1]);
    return values;
}
export const header = (headers, name) => headerValues(headers, name).join(", ");
export const without = (headers, names) => headers.filter(([name]) => !names.includes(name));
const HOP_BY_HOP_HEADERS = ["Connection", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade"];
/** Returns the names of the headers that describe one connection, including those that the Connection header lists. */
export function hopByHopNames(headers) {
    const listed = header(headers, "Connection");
    return listed ? [...HOP_BY_HOP_HEADERS, ...listed.split(",").map((name) => headerName(name.trim()))] : HOP_BY_HOP_HEADERS;
}
/** Reads the bytes of a header as UTF-8. Returns undefined if they are not. */
export const decodeHeaderAsUtf8 = (value) => (!/[\x80-\xff]/.test(value) || /[\u0100-\uffff]/.test(value) ? value : fromUtf8(toLatin1(value)));
export const hasBody = (status) => status >= 200 && ![204, 205, 304].includes(status);
/** Returns the Content-Length, if there is a valid one. */
export function declaredLength(headers) {
    const text = header(headers, "Content-Length");
    return /^\d+$/.test(text) ? Number(text) : undefined;
}
/**
 * Returns the headers of a replay or refusal with those of outer middleware. Its own ones win,
 * except for CORS and the correlation id, which depend on who asks now, and for Vary and Link,
 * which add up.
 */
export function withOuter(outer, own) {
    const kept = without(own, outer.map(([name]) => name).filter((name) => name.startsWith("Access-Control-") || name === CORRELATION_HEADER));
    const added = outer.filter(([name, value]) => ["Vary", "Link"].includes(name) && header(own, name) && !`, ${header(own, name)},`.includes(`, ${value},`));
    return [...added, ...without(outer, ["Content-Length", "Content-Encoding", ...kept.map(([name]) => name)]), ...kept];
}
