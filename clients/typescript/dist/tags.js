// Tags stand for values that JSON has no form for. clients/vectors/values.json lists them.
import { grouped, ungrouped } from "./bytes.js";
import { nodeBuffer } from "./platform.js";
/** Returns the built-in class of a value. Unlike instanceof it works across realms. */
export const kindOf = (value) => Object.prototype.toString.call(value).slice(8, -1);
export const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);
/** Reports whether an object has no class. */
export const isPlain = (value) => Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null;
export const hasToJSON = (value) => typeof value?.toJSON === "function";
export const className = (value) => value.constructor?.name || kindOf(value);
export const tag = (type, value, as) => ({ $onced: type, value, ...(as && { as }) });
/** A text key becomes a member's name, so that redaction finds it. */
export const entry = (key, value) => (typeof key === "string" ? { [key]: value } : [key, value]);
export const bytesTag = (data, as) => tag("bytes", grouped(ArrayBuffer.isView(data) ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength) : new Uint8Array(data)), as);
/** Reports whether an object has content that its enumerable members do not show. */
export function hidesContent(value) {
    if (isPlain(value) || ArrayBuffer.isView(value))
        return false;
    if (!Object.keys(value).length || kindOf(value) !== "Object" || Object.getOwnPropertySymbols(value).length)
        return true;
    const prototype = Object.getPrototypeOf(value);
    if (!hiding.has(prototype))
        hiding.set(prototype, hasPrivateFields(prototype));
    return hiding.get(prototype) === true;
}
const hiding = new WeakMap(); // by prototype
/** A private field shows only in the source of its class, or by its getter. */
function hasPrivateFields(prototype) {
    for (let type = prototype; Object.getPrototypeOf(type); type = Object.getPrototypeOf(type)) {
        if (/\.#\w/.test(String(type.constructor)) || Object.values(Object.getOwnPropertyDescriptors(type)).some((member) => member.get))
            return true;
    }
    return false;
}
/** Returns the value that recorded JSON stands for. A tag that cannot be read stays as it is. */
export function untag(json) {
    if (Array.isArray(json))
        return json.map(untag);
    if (!isObject(json))
        return json;
    if (!("$onced" in json))
        return members(json);
    try {
        need(Object.keys(json).every((name) => ["$onced", "value", "as", "zone"].includes(name)));
        return read(json);
    }
    catch {
        return json;
    }
}
function need(condition) {
    if (!condition)
        throw new TypeError("a malformed tag");
}
function members(json) {
    need(isObject(json));
    return Object.fromEntries(Object.entries(json).map(([name, value]) => [name, untag(value)]));
}
function list(json) {
    need(Array.isArray(json));
    return json;
}
function text(json, form = /^/) {
    need(typeof json === "string" && json !== "[REDACTED]" && form.test(json));
    return json;
}
function entries(json) {
    return list(json).map((item) => {
        const pair = Array.isArray(item) ? item.map(untag) : Object.entries(members(item)).flat();
        need(pair.length === 2);
        return [pair[0], pair[1]];
    });
}
function read(json) {
    const { $onced: type, value, as } = json;
    switch (type) {
        case "object":
            return members(value);
        case "list":
            return untag(list(value));
        case "map":
        case "set": {
            const made = type === "map" ? new Map(entries(value)) : new Set(list(value).map(untag));
            need(made.size === list(value).length); // redaction can make items equal
            return made;
        }
        case "pairs": {
            const made = as === "Headers" ? new Headers() : as === "FormData" ? new FormData() : new URLSearchParams();
            for (const [name, item] of entries(value)) {
                need(typeof item === "string");
                made.append(text(name), item);
            }
            return made;
        }
        case "bytes": {
            const bytes = ungrouped(text(value));
            if (as === "Buffer")
                return nodeBuffer()?.from(bytes) ?? bytes;
            return as === "ArrayBuffer" ? bytes.buffer : as === "DataView" ? new DataView(bytes.buffer) : bytes;
        }
        case "bigint":
            return BigInt(text(value, /^-?\d+$/));
        case "number":
            return Number(text(value, /^(NaN|-?Infinity)$/));
        case "datetime": {
            const date = new Date(text(value, /T.*(Z|[+-]\d\d:\d\d)$/));
            need(!Number.isNaN(date.getTime()));
            return date;
        }
        case "uuid":
        case "path":
        case "ip":
            return text(value);
        case "regexp":
            return new RegExp(text(list(value)[0]), text(list(value)[1]));
    }
    return json;
}
