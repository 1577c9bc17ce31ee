import { MAX_DEPTH } from "./canonical.js";
import { encodeTaggedBytes, className, encodeMapEntry, hasToJSON, hasStateHiddenFromJson, isNonArrayObject, isPlainObject, builtinClassName, withTypeTag, } from "./tags.js";
import { messageOf } from "./warnings.js";
/** Refuses, before a claim, what would not do its work when it is called. */
export function checkWork(run) {
    if (typeof run !== "function")
        throw new TypeError("the work must be a function, as in () => pay(order)");
    if (builtinClassName(run).endsWith("GeneratorFunction"))
        throw new TypeError("a generator works only after it has returned: use a function that returns an array");
}
/** Waits for work that a returned value still stands for: a generator, or promises inside it. */
export async function finished(value) {
    if (typeof value !== "object" || value === null)
        return value;
    if (/^((Async)?Generator|Iterator Helper)$/.test(builtinClassName(value))) {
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
        else if (isNonArrayObject(item) && isPlainObject(item))
            inside = Object.values(Object.getOwnPropertyDescriptors(item)).map((member) => member.value);
        for (const inner of inside)
            if (typeof inner === "object")
                found.add(inner);
    }
    const promises = [...found].filter((item) => builtinClassName(item) === "Promise");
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
export function resultOf(value, warn) {
    try {
        const encoder = new ResultEncoder(warn), { json = null, first = null } = encoder.encode(value, "", 0, false);
        return encoder.stringifyWouldThrow ? { json: encoder.encode(value, "", 0, true).json, first: value } : { json, first };
    }
    catch (e) {
        warn(`the result cannot be recorded (${messageOf(e)}): a retry gets NotReplayable`);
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
        if (exact && builtinClassName(value) === "Date" && value.toJSON())
            return { json: withTypeTag("datetime", value.toJSON()), first: value };
        if (exact && builtinClassName(value) === "Uint8Array" && hasToJSON(value))
            return { json: encodeTaggedBytes(given, "Buffer"), first: value };
        if (hasToJSON(value)) {
            if (exact)
                this.warnReplayWillDiffer(className(value));
            else
                this.toJsonCalls++;
            value = value.toJSON(name);
        }
        if (isNonArrayObject(value) && ["Number", "String", "Boolean", "BigInt"].includes(builtinClassName(value)))
            value = value.valueOf();
        if (typeof value !== "object" || value === null)
            return { json: this.encodeScalar(value, exact), first: value === 0 ? 0 : value }; // JSON writes -0 as 0
        if (depth === MAX_DEPTH)
            throw new TypeError(`it is circular, or nests deeper than ${MAX_DEPTH} levels`);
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
                return withTypeTag("bigint", String(value));
            case "number":
                return Number.isFinite(value) ? value : withTypeTag("number", String(value));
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
        const kind = builtinClassName(value), encodeEntries = () => Array.from(value, ([key, item]) => encodeMapEntry(encodeItem(key), encodeItem(item)));
        switch (kind) {
            case "Map":
                return withTypeTag("map", encodeEntries());
            case "Set":
                return withTypeTag("set", Array.from(value, encodeItem));
            case "URLSearchParams":
                return withTypeTag("pairs", encodeEntries());
            case "Headers":
            case "FormData":
                return withTypeTag("pairs", encodeEntries(), kind);
            case "Uint8Array":
                return encodeTaggedBytes(value);
            case "ArrayBuffer":
            case "DataView":
                return encodeTaggedBytes(value, kind);
            case "RegExp":
                return withTypeTag("regexp", [value.source, value.flags]);
        }
        return undefined;
    }
    encodeObject(value, depth, exact) {
        const before = this.toJsonCalls;
        const members = Object.entries(value).map(([name, item]) => ({ name, ...this.encode(item, name, depth + 1, exact) }));
        const json = Object.fromEntries(members.filter((member) => member.json !== undefined).map((member) => [this.replaceLoneSurrogates(member.name), member.json]));
        const lossy = hasStateHiddenFromJson(value) || ArrayBuffer.isView(value) || (exact && !isPlainObject(value));
        if (lossy)
            this.warnReplayWillDiffer(className(value));
        const original = lossy && this.toJsonCalls === before; // a Date in it must be a string for every caller
        return {
            json: "$onced" in json ? withTypeTag("object", json) : json,
            first: original ? value : Object.fromEntries(members.filter((member) => member.first !== undefined).map((member) => [member.name, member.first])),
        };
    }
    warnReplayWillDiffer(what) {
        this.warn(`the result has a ${what}, of which a retry gets only what JSON.stringify shows: return plain data, or give it a toJSON method`);
    }
}
/** Gives the result of `once` or of a wrapped function its exact type. The value stays the same. */
export const recorded = (result) => result;
