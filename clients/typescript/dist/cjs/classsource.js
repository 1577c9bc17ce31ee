"use strict";
// What only the source of a class shows: its private fields, and what its toJSON reads.
Object.defineProperty(exports, "__esModule", { value: true });
exports.ToJsonSource = void 0;
exports.privateFieldsOf = privateFieldsOf;
/** How compilers for older runtimes begin a private field, and how a WeakMap is used in place of one. */
const COMPILED_FIELD = /([\w$]+)\.set\(this,|[pP]rivate_?(?:Add|[fF]ield_?[iI]nit)\w*\)?\(this, *([\w$]+)/g;
/** Private members that are no fields of an instance: static ones, methods, and arrow functions. */
const NO_FIELD = /static\s*#([\w$]+)|(?<!\.)#([\w$]+)\s*(?:\(|=\s*(?:async\s*)?\([^()]*\)\s*=>)/g;
/** Code that the source does not show may read the object: a private method, or a function that gets `this`. */
const HIDDEN_READ = /this\.#[\w$]+\(|[pP]rivateMethod|, *"[ma]", |(?<![gG]et\w*\)?|assign)\(this[,)]/;
/** Returns the prototypes of an object's classes, without that of Object. */
function prototypesOf(value) {
    const all = [];
    for (let type = Object.getPrototypeOf(value); type && Object.getPrototypeOf(type); type = Object.getPrototypeOf(type))
        all.push(type);
    return all;
}
/** Returns the name of a private field without the prefix that a compiler has given it. */
const declaredName = (compiled, type = "") => compiled.replace(`_${type}_`, "").replace(/^_/, "");
function sourceOf({ value, get }) {
    return typeof value === "function" ? String(value) : get ? String(get) : "";
}
const privateFieldsCache = new WeakMap(); // by prototype
function privateFieldsOfClass(prototype) {
    const members = Object.entries(Object.getOwnPropertyDescriptors(prototype)).filter(([name]) => name !== "constructor").map(([, member]) => member);
    const source = Object.hasOwn(prototype, "constructor") ? String(prototype.constructor) : "";
    const noFields = new Set(Array.from(source.matchAll(NO_FIELD), (found) => found[1] ?? found[2]));
    const native = Array.from(source.matchAll(/[\w$)]\??\.#([\w$]+)/g), (found) => found[1]).filter((name) => !noFields.has(name));
    const outsideMethods = members.reduce((rest, member) => rest.replace(sourceOf(member), ""), source);
    const compiled = Array.from(outsideMethods.matchAll(COMPILED_FIELD), (found) => declaredName(found[1] ?? found[2], prototype.constructor.name));
    return [...native, ...compiled.filter((name) => !/instances\d*$/.test(name))];
}
/** Returns the private fields of an object, each with its #. */
function privateFieldsOf(value) {
    const prototype = Object.getPrototypeOf(value);
    if (!prototype)
        return [];
    const names = privateFieldsCache.get(prototype) ?? [...new Set(prototypesOf(value).flatMap(privateFieldsOfClass))].map((name) => `#${name}`);
    privateFieldsCache.set(prototype, names);
    return names;
}
/** The source of a toJSON, and of the methods and getters that it names. */
class ToJsonSource {
    static { this.cache = new WeakMap(); } // by prototype
    static of(value) {
        if (Object.hasOwn(value, "toJSON"))
            return new ToJsonSource(value);
        const prototype = Object.getPrototypeOf(value), source = ToJsonSource.cache.get(prototype) ?? new ToJsonSource(value);
        ToJsonSource.cache.set(prototype, source);
        return source;
    }
    constructor(value) {
        this.text = "";
        this.words = new Set(["toJSON"]);
        const owners = [value, ...prototypesOf(value)];
        if (value instanceof Date)
            this.words.add("toISOString"); // the built-in toJSON calls it
        for (const name of this.words) {
            if (name === "constructor")
                continue;
            const source = owners.map((owner) => sourceOf(Object.getOwnPropertyDescriptor(owner, name) ?? {})).join("\n");
            this.text += source;
            for (const word of source.match(/[\w$]+/g) ?? []) {
                this.words.add(word);
                if (word.startsWith("_"))
                    for (const owner of owners)
                        this.words.add(declaredName(word, owner.constructor?.name));
            }
        }
        this.readsUnseen = HIDDEN_READ.test(this.text);
    }
    /** Reports whether toJSON certainly does not read a field. */
    ignores(field) {
        return !this.readsUnseen && !this.words.has(field.replace(/^#/, ""));
    }
}
exports.ToJsonSource = ToJsonSource;
