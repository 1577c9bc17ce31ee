"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.requestDigestAtOnce = void 0;
exports.requestDigest = requestDigest;
exports.contentOf = contentOf;
const bytes_js_1 = require("./bytes.js");
const canonical_js_1 = require("./canonical.js");
const platform_js_1 = require("./platform.js");
const tags_js_1 = require("./tags.js");
const sorted = (items) => (0, bytes_js_1.byName)(items.map((item) => [(0, bytes_js_1.fromLatin1)((0, bytes_js_1.utf8)((0, canonical_js_1.canonical)(item))), item])).map(([, item]) => item);
/** Reports whether a value has only what JSON.parse makes, so that it is its own content. */
function isData(value, depth) {
    if (typeof value !== "object" || value === null)
        return typeof value !== "function" && typeof value !== "bigint";
    const plain = Array.isArray(value) || (Object.getPrototypeOf(value) === Object.prototype && (0, tags_js_1.kindOf)(value) === "Object");
    return plain && depth < canonical_js_1.MAX_DEPTH && !(0, tags_js_1.hasToJSON)(value) && Object.values(value).every((item) => isData(item, depth + 1));
}
/** Like requestDigest, but undefined unless the request is plain data, and can be digested without waiting. */
const requestDigestAtOnce = (request) => (isData(request, 0) ? (0, canonical_js_1.digestAtOnce)(request) : undefined);
exports.requestDigestAtOnce = requestDigestAtOnce;
/** Returns the digest of a request in which containers count by their content. */
async function requestDigest(request, warn) {
    return (0, canonical_js_1.digest)(isData(request, 0) ? request : await contentOf(request, warn));
}
/** Returns what counts of a request, as JSON. `seen` gets each instance of a class, with the object that stands for it. */
function contentOf(request, warn, seen) {
    async function content(value, depth) {
        const explicit = (0, tags_js_1.hasToJSON)(value);
        if ((0, tags_js_1.hasToJSON)(value))
            value = value.toJSON();
        if (typeof value !== "object" || value === null)
            return value;
        if (depth === canonical_js_1.MAX_DEPTH)
            throw new TypeError(`the request nests deeper than ${canonical_js_1.MAX_DEPTH} levels`);
        // One after the other, so that a circular request fails on its first branch.
        const each = async (items) => {
            const read = items.slice();
            for (const [i, item] of items.entries())
                if (typeof item === "object")
                    read[i] = await content(item, depth + 1);
            return read;
        };
        const pairs = async (given) => {
            const all = [...given], keys = await each(all.map(([key]) => key)), values = await each(all.map(([, item]) => item));
            return keys.map((key, i) => [key, values[i]]);
        };
        if (Array.isArray(value))
            return each(value);
        switch ((0, tags_js_1.kindOf)(value)) {
            case "Map": {
                const map = value, read = await pairs(map);
                // An empty one needs its tag: {} is the former digest of every Map, and would match them all.
                if (map.size && [...map.keys()].every((key) => typeof key === "string"))
                    return Object.fromEntries(read);
                return (0, tags_js_1.tag)("map", sorted(read.map(([key, item]) => (0, tags_js_1.entry)(key, item))));
            }
            case "Set":
                return (0, tags_js_1.tag)("set", sorted(await each(Array.from(value, (item) => item ?? null))));
            case "URLSearchParams":
            case "Headers":
            case "FormData":
                return (0, tags_js_1.tag)("pairs", (await pairs((0, bytes_js_1.byName)(value))).map(([name, item]) => (0, tags_js_1.entry)(name, item)));
            case "ArrayBuffer":
            case "SharedArrayBuffer":
            case "DataView":
                return (0, tags_js_1.bytesTag)(value);
            case "Blob":
            case "File": {
                const file = value;
                return { name: file.name, type: file.type, sha256: await (0, platform_js_1.sha256)(new Uint8Array(await file.arrayBuffer())) };
            }
            case "RegExp":
                return (0, tags_js_1.tag)("regexp", [value.source, value.flags]);
            case "Number":
            case "Boolean":
            case "BigInt":
                return value.valueOf();
        }
        if (!explicit && (0, tags_js_1.hidesContent)(value)) {
            warn(`the request has a ${(0, tags_js_1.className)(value)} whose content cannot all be read, so different requests may count as the same: give it a toJSON method`);
        }
        const members = Object.fromEntries(await pairs(Object.entries(value)));
        if (seen && Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype))
            seen(value, members);
        return members;
    }
    return content(request, 0);
}
