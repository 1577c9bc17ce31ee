"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.recorded = void 0;
exports.checkWork = checkWork;
exports.finished = finished;
exports.resultOf = resultOf;
const canonical_js_1 = require("./canonical.js");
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
    const found = new Set([value]);
    for (const item of found) {
        let inside = [];
        if (Array.isArray(item) || item instanceof Map || item instanceof Set)
            inside = item.values();
        else if ((0, tags_js_1.isNonArrayObject)(item) && (0, tags_js_1.isPlainObject)(item))
            inside = Object.values(Object.getOwnPropertyDescriptors(item)).map((member) => member.value);
        for (const inner of inside)
            if (typeof inner === "object")
                found.add(inner);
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
        return encoder.stringifyWouldThrow ? { json: encoder.encode(value, "", 0, true).json, first: value } : { json, first };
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
        this.toJsonCalls = 0; // values that the first caller gets from their toJSON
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
                this.warnReplayWillDiffer((0, tags_js_1.className)(value));
            else
                this.toJsonCalls++;
            value = value.toJSON(name);
        }
        if ((0, tags_js_1.isNonArrayObject)(value) && ["Number", "String", "Boolean", "BigInt"].includes((0, tags_js_1.builtinClassName)(value)))
            value = value.valueOf();
        if (typeof value !== "object" || value === null)
            return { json: this.encodeScalar(value, exact), first: value === 0 ? 0 : value }; // JSON writes -0 as 0
        if (depth === canonical_js_1.MAX_DEPTH)
            throw new TypeError(`it is circular, or nests deeper than ${canonical_js_1.MAX_DEPTH} levels`);
        if (Array.isArray(value)) {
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
                return this.replaceLoneSurrogates(value);
            case "function":
            case "symbol":
                this.warnReplayWillDiffer(typeof value);
                return undefined;
        }
        return value;
    }
    replaceLoneSurrogates(value) {
        if (!/[\ud800-\udfff]/.test(value))
            return value;
        const wellFormed = value.replace(/\p{Surrogate}/gu, "\ufffd");
        if (wellFormed !== value)
            this.warn("the result has half of a surrogate pair, which is no text: a retry gets U+FFFD in its place");
        return wellFormed;
    }
    encodeBuiltinWithTypeTag(value, encodeItem) {
        const kind = (0, tags_js_1.builtinClassName)(value), encodeEntries = () => Array.from(value, ([key, item]) => (0, tags_js_1.encodeMapEntry)(encodeItem(key), encodeItem(item)));
        switch (kind) {
            case "Map":
                return (0, tags_js_1.withTypeTag)("map", encodeEntries());
            case "Set":
                return (0, tags_js_1.withTypeTag)("set", Array.from(value, encodeItem));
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
        return undefined;
    }
    encodeObject(value, depth, exact) {
        const before = this.toJsonCalls;
        const members = Object.entries(value).map(([name, item]) => ({ name, ...this.encode(item, name, depth + 1, exact) }));
        const json = Object.fromEntries(members.filter((member) => member.json !== undefined).map((member) => [this.replaceLoneSurrogates(member.name), member.json]));
        const lossy = (0, tags_js_1.hasStateHiddenFromJson)(value) || ArrayBuffer.isView(value) || (exact && !(0, tags_js_1.isPlainObject)(value));
        if (lossy)
            this.warnReplayWillDiffer((0, tags_js_1.className)(value));
        const original = lossy && this.toJsonCalls === before; // a Date in it must be a string for every caller
        return {
            json: "$onced" in json ? (0, tags_js_1.withTypeTag)("object", json) : json,
            first: original ? value : Object.fromEntries(members.filter((member) => member.first !== undefined).map((member) => [member.name, member.first])),
        };
    }
    warnReplayWillDiffer(what) {
        this.warn(`the result has a ${what}, of which a retry gets only what JSON.stringify shows: return plain data, or give it a toJSON method`);
    }
}
/** Gives the result of `once` or of a wrapped function its exact type. The value stays the same. */
const recorded = (result) => result;
exports.recorded = recorded;
