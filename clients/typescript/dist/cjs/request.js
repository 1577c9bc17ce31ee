"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.NormalizedPayload = exports.tryRequestDigestSync = void 0;
exports.requestDigest = requestDigest;
const bytes_js_1 = require("./bytes.js");
const canonical_js_1 = require("./canonical.js");
const platform_js_1 = require("./platform.js");
const tags_js_1 = require("./tags.js");
const unhashedfields_js_1 = require("./unhashedfields.js");
const sortByCanonicalJson = (items) => (0, bytes_js_1.sortPairsByName)(items.map((item) => [(0, bytes_js_1.fromLatin1)((0, bytes_js_1.toUtf8)((0, canonical_js_1.canonical)(item))), item])).map(([, item]) => item);
/** Reports whether a value has only what JSON.parse makes, so that it is its own content. */
function isPlainJsonData(value, depth) {
    if (typeof value !== "object" || value === null)
        return typeof value !== "function" && typeof value !== "bigint";
    const array = Array.isArray(value);
    if (!(array || Object.getPrototypeOf(value) === Object.prototype) || depth >= canonical_js_1.MAX_DEPTH || (0, tags_js_1.hasToJSON)(value))
        return false;
    const items = Object.values(value);
    const fields = array ? value.length : Object.getOwnPropertyNames(value).length + Object.getOwnPropertySymbols(value).length;
    return items.length === fields && items.every((item) => isPlainJsonData(item, depth + 1));
}
/** Like requestDigest, but undefined unless the request is plain data, and can be digested without waiting. */
const tryRequestDigestSync = (request) => (isPlainJsonData(request, 0) ? (0, canonical_js_1.digestAtOnce)(request) : undefined);
exports.tryRequestDigestSync = tryRequestDigestSync;
/**
 * Returns the digest of a request in which containers count by their content. It reports each field that the digest leaves
 * out, unless `unseenFields` names it, and adds the names of the request's classes to `classes`.
 */
async function requestDigest(request, report, unseenFields, classes) {
    if (isPlainJsonData(request, 0))
        return (0, canonical_js_1.digest)(request);
    const content = await NormalizedPayload.fromPayload(request, new unhashedfields_js_1.UnhashedFields(report, unseenFields), (object) => {
        if (!(0, tags_js_1.isPlainObject)(object))
            classes?.add((0, tags_js_1.className)(object));
    });
    return (0, canonical_js_1.digest)(content.json);
}
/** The parts of a request that its digest covers. */
class NormalizedPayload {
    constructor(unhashed, visitObject) {
        this.unhashed = unhashed;
        this.visitObject = visitObject;
        this.files = [];
        this.unordered = []; // the tags of sets and maps, inner ones first
    }
    static async fromPayload(request, unhashed, visitObject) {
        const content = new NormalizedPayload(unhashed, visitObject);
        content.json = content.normalize(request, 0);
        for (const [file, members] of content.files)
            members.sha256 = await (0, platform_js_1.sha256)(new Uint8Array(await file.arrayBuffer()));
        content.sortSetsAndMaps();
        return content;
    }
    /** Puts the items of sets and maps into their canonical order. */
    sortSetsAndMaps() {
        for (const container of this.unordered)
            container.value = sortByCanonicalJson(container.value);
    }
    normalize(given, depth) {
        let value = given;
        if ((0, tags_js_1.hasToJSON)(given)) {
            value = given.toJSON();
            this.unhashed?.checkToJson(given, value);
        }
        if (typeof value !== "object" || value === null)
            return value;
        if (depth === canonical_js_1.MAX_DEPTH)
            throw new TypeError(`the request nests deeper than ${canonical_js_1.MAX_DEPTH} levels`);
        const container = this.normalizeIfBuiltinClass(value, depth);
        if (container !== undefined) {
            this.unhashed?.checkContainer(value);
            return container;
        }
        this.unhashed?.checkObject(value);
        const members = Object.fromEntries(Object.entries(value).map(([name, item]) => [name, this.normalizeField(name, item, depth)]));
        this.visitObject(given, members);
        return members;
    }
    normalizeField(name, item, depth) {
        if (typeof item !== "object")
            return item;
        return this.unhashed ? this.unhashed.inField(name, () => this.normalize(item, depth + 1)) : this.normalize(item, depth + 1);
    }
    normalizeNestedValue(item, depth) {
        return typeof item === "object" ? this.normalize(item, depth + 1) : item;
    }
    normalizePairs(given, depth) {
        return Array.from(given, ([key, item]) => [this.normalizeNestedValue(key, depth), this.normalizeNestedValue(item, depth)]);
    }
    /** Returns the content of a built-in class, or undefined for an object that counts by its fields. */
    normalizeIfBuiltinClass(value, depth) {
        if (Array.isArray(value))
            return value.map((item) => this.normalizeNestedValue(item, depth));
        switch ((0, tags_js_1.builtinClassName)(value)) {
            case "Map": {
                const map = value, read = this.normalizePairs(map, depth);
                // An empty one needs its tag: {} is the former digest of every Map, and would match them all.
                if (map.size && [...map.keys()].every((key) => typeof key === "string"))
                    return Object.fromEntries(read);
                return this.tagSetOrMapForSorting("map", read.map(([key, item]) => (0, tags_js_1.encodeMapEntry)(key, item)));
            }
            case "Set":
                return this.tagSetOrMapForSorting("set", Array.from(value, (item) => this.normalizeNestedValue(item ?? null, depth)));
            case "URLSearchParams":
            case "Headers":
            case "FormData":
                return (0, tags_js_1.withTypeTag)("pairs", this.normalizePairs((0, bytes_js_1.sortPairsByName)(value), depth).map(([name, item]) => (0, tags_js_1.encodeMapEntry)(name, item)));
            case "ArrayBuffer":
            case "SharedArrayBuffer":
            case "DataView":
                return (0, tags_js_1.encodeTaggedBytes)(value);
            case "Blob":
            case "File": {
                const file = value, members = { name: file.name, type: file.type };
                this.files.push([file, members]);
                return members;
            }
            case "RegExp":
                return (0, tags_js_1.withTypeTag)("regexp", [value.source, value.flags]);
            case "Number":
            case "Boolean":
            case "BigInt":
                return value.valueOf();
        }
        return undefined;
    }
    tagSetOrMapForSorting(type, items) {
        const container = (0, tags_js_1.withTypeTag)(type, items);
        this.unordered.push(container);
        return container;
    }
}
exports.NormalizedPayload = NormalizedPayload;
