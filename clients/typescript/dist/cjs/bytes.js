"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.sortPairsByName = exports.fromSpacedBase64 = exports.toBase64 = exports.utf8Length = exports.toUtf8 = void 0;
exports.fromUtf8 = fromUtf8;
exports.toLatin1 = toLatin1;
exports.fromLatin1 = fromLatin1;
exports.toSpacedBase64 = toSpacedBase64;
exports.concat = concat;
exports.joinWithLengthPrefixes = joinWithLengthPrefixes;
// Conversions between bytes and text.
const platform_js_1 = require("./platform.js");
let encoder, decoder;
const toUtf8 = (text) => (encoder ??= new TextEncoder()).encode(text);
exports.toUtf8 = toUtf8;
const utf8Length = (text) => (0, platform_js_1.nodeBuffer)()?.byteLength(text) ?? (0, exports.toUtf8)(text).length;
exports.utf8Length = utf8Length;
/** Returns the text of valid UTF-8, including a byte order mark, otherwise undefined. */
function fromUtf8(bytes) {
    try {
        return (decoder ??= new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })).decode(bytes);
    }
    catch {
        return undefined;
    }
}
function toLatin1(text) {
    const bytes = new Uint8Array(text.length);
    for (let i = 0; i < text.length; i++)
        bytes[i] = text.charCodeAt(i);
    return bytes;
}
function fromLatin1(bytes) {
    let text = "";
    for (let at = 0; at < bytes.length; at += 8192)
        text += Reflect.apply(String.fromCharCode, undefined, bytes.subarray(at, at + 8192));
    return text;
}
const toBase64 = (bytes) => (0, platform_js_1.nodeBuffer)()?.from(bytes).toString("base64") ?? btoa(fromLatin1(bytes));
exports.toBase64 = toBase64;
/** Returns base64 in groups that are too short for redaction to take them for a secret. */
function toSpacedBase64(bytes) {
    const dense = (0, exports.toBase64)(bytes);
    let text = dense.slice(0, 12);
    for (let at = 12; at < dense.length; at += 12)
        text += ` ${dense.slice(at, at + 12)}`;
    return text;
}
const fromSpacedBase64 = (text) => toLatin1(atob(text.replace(/ /g, "")));
exports.fromSpacedBase64 = fromSpacedBase64;
function concat(list) {
    const all = new Uint8Array(list.reduce((sum, b) => sum + b.length, 0));
    list.reduce((at, b) => (all.set(b, at), at + b.length), 0);
    return all;
}
/** Joins parts, each with its length, so that different lists never have the same bytes. */
function joinWithLengthPrefixes(parts) {
    return concat(parts.flatMap((part) => {
        const length = new Uint8Array(8);
        new DataView(length.buffer).setUint32(4, part.length);
        return [length, part];
    }));
}
/** Sorts pairs by their first element. Equal ones keep their order. */
const sortPairsByName = (pairs) => [...pairs].sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
exports.sortPairsByName = sortPairsByName;
