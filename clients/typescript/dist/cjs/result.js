"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.recorded = void 0;
exports.checkWork = checkWork;
exports.finished = finished;
exports.resultOf = resultOf;
const canonical_js_1 = require("./canonical.js");
const rawjson_js_1 = require("./rawjson.js");
const tags_js_1 = require("./tags.js");
const warnings_js_1 = require("./warnings.js");
/** Refuses, before a claim, what would not do its work when it is called. */
function checkWork(run) {
    if (typeof run !== "function")
        throw new TypeError("the work must be a function, as in () => pay(order)");
    if ((0, tags_js_1.builtinClassName)(run).endsWith("GeneratorFunction"))
        throw new TypeError("a generator works only after it has returned: use a function that returns an array");
}
/** Waits for work that a returned value still stands for: a generator, or promises inside it. */
async function finished(value) {
    if (typeof value !== "object" || value === null)
        return value;
    if (/^((Async)?Generator|Iterator Helper)$/.test((0, tags_js_1.builtinClassName)(value))) {
        const items = [];
        for await (const item of value)
            items.push(item);
        value = items;
    }
    const found = new Set([value]), note = (inner) => typeof inner === "object" && found.add(inner);
    for (const item of found) {
        if (Array.isArray(item) || item instanceof Map || item instanceof Set)
            for (const inner of item.values())
                note(inner);
        else if ((0, tags_js_1.isNonArrayObject)(item) && (0, tags_js_1.isPlainObject)(item))
            for (const name of Object.getOwnPropertyNames(item))
                note(Object.getOwnPropertyDescriptor(item, name)?.value);
    }
    const promises = [...found].filter((item) => (0, tags_js_1.builtinClassName)(item) === "Promise");
    for (const end of promises.length ? await Promise.allSettled(promises) : []) {
        // Wrapped, because a NotStarted of one part says nothing about the others.
        if (end.status === "rejected")
            throw new Error("a promise in the result was rejected", { cause: end.reason });
    }
    return value;
}
/**
 * Prepares a value for its record. What JSON has a form for gets that form, also for the first
 * caller. What JSON would empty or refuse gets a tag, and the first caller keeps the original.
 */
function resultOf(value, warn) {
    try {
        const encoder = new ResultEncoder(warn), { json = null, first = null } = encoder.encode(value, "", 0, false);
        const result = encoder.stringifyWouldThrow ? { json: encoder.encode(value, "", 0, true).json, first: value } : { json, first };
        return encoder.losesContent ? { json: undefined, first: result.first } : result;
    }
    catch (e) {
        warn(`the result cannot be recorded (${(0, warnings_js_1.messageOf)(e)}): a retry gets NotReplayable`);
        return { json: undefined, first: value };
    }
}
class ResultEncoder {
    constructor(warn) {
        this.warn = warn;
        /** JSON.stringify would refuse the value. */
        this.stringifyWouldThrow = false;
        /** The JSON lacks content that the first caller gets, so it must not be replayed. */
        this.losesContent = false;
    }
    /** With `exact` the first caller keeps the original, so dates and buffers need tags too. */
    encode(given, name, depth, exact) {
        let value = given;
        if (exact && (0, tags_js_1.builtinClassName)(value) === "Date" && value.toJSON())
            return { json: (0, tags_js_1.withTypeTag)("datetime", value.toJSON()), first: value };
        if (exact && (0, tags_js_1.builtinClassName)(value) === "Uint8Array" && (0, tags_js_1.hasToJSON)(value))
            return { json: (0, tags_js_1.encodeTaggedBytes)(given, "Buffer"), first: value };
        if ((0, tags_js_1.hasToJSON)(value)) {
            if (exact)
                this.warnOfPlainReplay(value);
            value = value.toJSON(name);
        }
        if ((0, tags_js_1.isNonArrayObject)(value) && ["Number", "String", "Boolean", "BigInt"].includes((0, tags_js_1.builtinClassName)(value)))
            value = value.valueOf();
        if (typeof value !== "object" || value === null)
            return { json: this.encodeScalar(value, exact), first: value === 0 ? 0 : value }; // JSON writes -0 as 0
        if ((0, rawjson_js_1.isRawJson)(value))
            return { json: this.encodeRawJson(value.rawJSON), first: value };
        if (depth === canonical_js_1.MAX_DEPTH)
            throw new TypeError(`it is circular, or nests deeper than ${canonical_js_1.MAX_DEPTH} levels`);
        if (Array.isArray(value)) {
            if (exact && Object.keys(value).some((key) => !/^\d+$/.test(key)))
                this.noteLoss("an array with fields");
            const items = Array.from(value, (item, i) => this.encode(item, String(i), depth + 1, exact));
            return { json: items.map((item) => item.json ?? null), first: items.map((item) => item.first ?? null) };
        }
        const json = this.encodeBuiltinWithTypeTag(value, (item) => this.encode(item, "", depth + 1, true).json ?? null);
        return json ? { json, first: value } : this.encodeObject(value, depth, exact);
    }
    encodeScalar(value, exact) {
        switch (typeof value) {
            case "bigint":
                this.stringifyWouldThrow ||= !exact;
                return (0, tags_js_1.withTypeTag)("bigint", String(value));
            case "number":
                return Number.isFinite(value) ? value : (0, tags_js_1.withTypeTag)("number", String(value));
            case "string":
                return this.checkText(value);
            case "function":
            case "symbol":
                this.noteLoss(`a ${typeof value}`);
                return undefined;
        }
        return value;
    }
    checkText(text) {
        if (!text.isWellFormed())
            this.noteLoss("half of a surrogate pair", "cut text only between characters, or call toWellFormed()");
        return text;
    }
    /** A number gets a tag, because JSON.parse would not tell a retry that its digits matter. */
    encodeRawJson(text) {
        if (/^[-\d]/.test(text))
            return (0, tags_js_1.withTypeTag)("decimal", text, "rawJSON");
        const value = JSON.parse(text);
        if (JSON.stringify(value) !== text)
            this.noteLoss("a JSON.rawJSON string with escapes of its own");
        return this.encodeScalar(value, true);
    }
    /** Notes what a Map or Set has besides its items, and keys that only their identity or type keeps apart. */
    checkCollection(collection, encodedKeys) {
        if (Object.keys(collection).length)
            this.noteLoss(`a ${(0, tags_js_1.className)(collection)} with fields`);
        if (new Set(encodedKeys).size < encodedKeys.length)
            this.noteLoss(`a ${(0, tags_js_1.className)(collection)} with keys that are equal in JSON`);
    }
    encodeBuiltinWithTypeTag(value, encodeItem) {
        const kind = (0, tags_js_1.builtinClassName)(value), encodeEntries = () => Array.from(value, ([key, item]) => (0, tags_js_1.encodeMapEntry)(encodeItem(key), encodeItem(item)));
        switch (kind) {
            case "Map": {
                const entries = Array.from(value, ([key, item]) => [encodeItem(key), encodeItem(item)]);
                this.checkCollection(value, entries.map(([key]) => key));
                return (0, tags_js_1.withTypeTag)("map", entries.map(([key, item]) => (0, tags_js_1.encodeMapEntry)(key, item)));
            }
            case "Set": {
                const items = Array.from(value, encodeItem);
                this.checkCollection(value, items);
                return (0, tags_js_1.withTypeTag)("set", items);
            }
            case "URLSearchParams":
                return (0, tags_js_1.withTypeTag)("pairs", encodeEntries());
            case "Headers":
            case "FormData":
                return (0, tags_js_1.withTypeTag)("pairs", encodeEntries(), kind);
            case "Uint8Array":
                return (0, tags_js_1.encodeTaggedBytes)(value);
            case "ArrayBuffer":
            case "DataView":
                return (0, tags_js_1.encodeTaggedBytes)(value, kind);
            case "RegExp":
                return (0, tags_js_1.withTypeTag)("regexp", [value.source, value.flags]);
        }
        return tags_js_1.TYPED_ARRAYS.includes(kind) ? (0, tags_js_1.withTypeTag)("list", Array.from(value, encodeItem), kind) : undefined;
    }
    encodeObject(value, depth, exact) {
        const json = {}, first = {};
        for (const [name, item] of Object.entries(value)) {
            const member = this.encode(item, name, depth + 1, exact);
            if (member.json !== undefined)
                addMember(json, this.checkText(name), member.json);
            if (member.first !== undefined)
                addMember(first, name, member.first);
        }
        const hidden = (0, tags_js_1.hasStateHiddenFromJson)(value) || (exact && hasInheritedFields(value));
        if (hidden)
            this.noteLoss(`a ${(0, tags_js_1.className)(value)} with content that JSON does not show`);
        else if (exact && !(0, tags_js_1.isPlainObject)(value))
            this.warnOfPlainReplay(value);
        return { json: "$onced" in json ? (0, tags_js_1.withTypeTag)("object", json) : json, first: hidden ? value : first };
    }
    noteLoss(what, remedy = "return plain data, or give the object a toJSON method") {
        this.losesContent = true;
        this.warn(`the result has ${what}, which cannot be stored exactly, so a retry gets NotReplayable: ${remedy}`);
    }
    /** Warns of a change of type alone, which allows the replay. */
    warnOfPlainReplay(value) {
        this.warn(`the result has a ${(0, tags_js_1.className)(value)}, which a retry gets in its JSON form, without its class: return plain data`);
    }
}
/** An assignment is much faster, but would reach the setter of `__proto__`, or fail at a frozen prototype. */
function addMember(object, name, value) {
    if (name in Object.prototype)
        Object.defineProperty(object, name, { value, writable: true, enumerable: true, configurable: true });
    else
        object[name] = value;
}
function hasInheritedFields(value) {
    for (const name in value)
        if (!Object.hasOwn(value, name) && typeof value[name] !== "function")
            return true;
    return false;
}
/** Gives the result of `once` or of a wrapped function its exact type. The value stays the same. */
const recorded = (result) => result;
exports.recorded = recorded;
