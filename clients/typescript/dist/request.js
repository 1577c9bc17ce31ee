import { byName, fromLatin1, utf8 } from "./bytes.js";
import { MAX_DEPTH, canonical, digest, digestAtOnce } from "./canonical.js";
import { sha256 } from "./platform.js";
import { bytesTag, className, entry, hasToJSON, isPlain, kindOf, tag } from "./tags.js";
import { checkContainer, checkFields, checkToJSON } from "./unhashedfields.js";
const sorted = (items) => byName(items.map((item) => [fromLatin1(utf8(canonical(item))), item])).map(([, item]) => item);
/** Reports whether a value has only what JSON.parse makes, so that it is its own content. */
function isData(value, depth) {
    if (typeof value !== "object" || value === null)
        return typeof value !== "function" && typeof value !== "bigint";
    const array = Array.isArray(value);
    if (!(array || Object.getPrototypeOf(value) === Object.prototype) || depth >= MAX_DEPTH || hasToJSON(value))
        return false;
    const items = Object.values(value);
    const fields = array ? value.length : Object.getOwnPropertyNames(value).length + Object.getOwnPropertySymbols(value).length;
    return items.length === fields && items.every((item) => isData(item, depth + 1));
}
/** Like requestDigest, but undefined unless the request is plain data, and can be digested without waiting. */
export const requestDigestAtOnce = (request) => (isData(request, 0) ? digestAtOnce(request) : undefined);
/** Returns the digest of a request in which containers count by their content. It adds the names of its classes to `classes`. */
export async function requestDigest(request, warn, classes) {
    if (isData(request, 0))
        return digest(request);
    const content = await Content.of(request, warn, (object) => {
        if (!isPlain(object))
            classes?.add(className(object));
    });
    return digest(content.json);
}
/** What counts of a request. */
export class Content {
    constructor(warn, seen) {
        this.warn = warn;
        this.seen = seen;
        this.files = [];
        this.unordered = []; // the tags of sets and maps, inner ones first
    }
    static async of(request, warn, seen) {
        const content = new Content(warn, seen);
        content.json = content.read(request, 0);
        for (const [file, members] of content.files)
            members.sha256 = await sha256(new Uint8Array(await file.arrayBuffer()));
        content.sort();
        return content;
    }
    /** Puts the items of sets and maps into their canonical order. */
    sort() {
        for (const container of this.unordered)
            container.value = sorted(container.value);
    }
    read(given, depth) {
        let value = given;
        if (hasToJSON(given)) {
            value = given.toJSON();
            checkToJSON(given, value, this.warn);
        }
        if (typeof value !== "object" || value === null)
            return value;
        if (depth === MAX_DEPTH)
            throw new TypeError(`the request nests deeper than ${MAX_DEPTH} levels`);
        const container = this.container(value, depth);
        if (container !== undefined) {
            checkContainer(value, this.warn);
            return container;
        }
        checkFields(value, this.warn);
        const members = Object.fromEntries(Object.entries(value).map(([name, item]) => [name, this.item(item, depth)]));
        this.seen(given, members);
        return members;
    }
    item(item, depth) {
        return typeof item === "object" ? this.read(item, depth + 1) : item;
    }
    pairs(given, depth) {
        return Array.from(given, ([key, item]) => [this.item(key, depth), this.item(item, depth)]);
    }
    /** Returns the content of a built-in class, or undefined for an object that counts by its fields. */
    container(value, depth) {
        if (Array.isArray(value))
            return value.map((item) => this.item(item, depth));
        switch (kindOf(value)) {
            case "Map": {
                const map = value, read = this.pairs(map, depth);
                // An empty one needs its tag: {} is the former digest of every Map, and would match them all.
                if (map.size && [...map.keys()].every((key) => typeof key === "string"))
                    return Object.fromEntries(read);
                return this.withoutOrder("map", read.map(([key, item]) => entry(key, item)));
            }
            case "Set":
                return this.withoutOrder("set", Array.from(value, (item) => this.item(item ?? null, depth)));
            case "URLSearchParams":
            case "Headers":
            case "FormData":
                return tag("pairs", this.pairs(byName(value), depth).map(([name, item]) => entry(name, item)));
            case "ArrayBuffer":
            case "SharedArrayBuffer":
            case "DataView":
                return bytesTag(value);
            case "Blob":
            case "File": {
                const file = value, members = { name: file.name, type: file.type };
                this.files.push([file, members]);
                return members;
            }
            case "RegExp":
                return tag("regexp", [value.source, value.flags]);
            case "Number":
            case "Boolean":
            case "BigInt":
                return value.valueOf();
        }
        return undefined;
    }
    withoutOrder(type, items) {
        const container = tag(type, items);
        this.unordered.push(container);
        return container;
    }
}
