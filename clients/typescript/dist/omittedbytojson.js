// Finds the fields that a toJSON leaves out or masks. A field that it renames or formats is not left out.
import { ToJsonSource, privateFieldsOf } from "./classsource.js";
import { isRawJson } from "./rawjson.js";
import { builtinClassName, hasToJSON, isPlainObject } from "./tags.js";
const MAX_SEARCH_DEPTH = 4; // levels of plain data whose fields are tried one by one
const NUMERIC = /^([+-]?[\d.]|-?P[\dT-]|-?Infinity$|NaN$|null$)/; // a number, a time or a duration
const MASK = /\*\*\*|redacted/i;
/** Where Mongoose and Sequelize keep the fields of a document. Its other members are their own state. */
const FIELD_HOLDERS = ["_doc", "dataValues"];
/** Libraries keep their own state under such names. */
export const isLibraryState = (name) => name.startsWith("$") || name.startsWith("__");
const isObject = (value) => typeof value === "object" && value !== null;
const textOf = (json) => JSON.stringify(json, (_name, item) => {
    if (typeof item === "bigint")
        return String(item);
    return item instanceof Map || item instanceof Set ? [...item] : item;
});
/** Returns the paths of the fields whose change would not change `json`, which the object's toJSON has returned. */
export function fieldsOmittedByToJson(value, json, tried) {
    const prototype = Object.getPrototypeOf(value);
    if (json === value || prototype === Date.prototype || ArrayBuffer.isView(value))
        return [];
    const form = isRawJson(json) ? json.rawJSON : json;
    const suspects = isObject(form) ? fieldsMissingInObject(value, form) : fieldsMissingInScalar(value, form);
    const omitted = suspects.length ? withoutEffectOnceForEachClass(suspects, value, json, tried) : [];
    // A class with a name of its own kind, as URL has, is a value that its toJSON spells out.
    if (builtinClassName(value) !== "Object")
        return omitted;
    const source = ToJsonSource.of(value);
    const hidden = privateFieldsOf(value).filter((name) => source.ignores(name) && !(isObject(form) && name.slice(1) in form));
    const masked = omitted.length || hidden.length || !MASK.test(source.text) ? [] : maskedMembers(value, form);
    return [...omitted, ...[...hidden, ...masked].map((name) => [name])];
}
/** A mask of a field that cannot be read from outside shows only in the output. */
function maskedMembers(value, json) {
    const members = isObject(json) ? Object.entries(json) : [["toJSON", json]];
    return members.filter(([name, member]) => typeof member === "string" && MASK.test(member) && member !== value[name]).map(([name]) => name);
}
/** Returns the values that are not in the object from toJSON under their own name. Of all items of an array, one stands for each field. */
function fieldsMissingInObject(value, json) {
    const missing = new Map();
    function search(field, member, path) {
        if (field === member || field === undefined || field === null || field === "" || typeof field === "function")
            return;
        if (isObject(field) && path.length <= MAX_SEARCH_DEPTH) {
            const holder = FIELD_HOLDERS.find((name) => Object.hasOwn(field, name));
            if (holder)
                return search(field[holder], member, [...path, holder]);
            if (!path.length || Array.isArray(field) || (!hasToJSON(field) && (isPlainObject(field) || (isObject(member) && builtinClassName(field) === "Object")))) {
                for (const name of Object.keys(field)) {
                    const isItemCount = name === "size" && Symbol.iterator in field;
                    if (!isLibraryState(name) && !isItemCount)
                        search(Object.getOwnPropertyDescriptor(field, name)?.value, Object(member)[name], [...path, name]);
                }
                return;
            }
        }
        if (isObject(field) && member !== undefined)
            return; // it is converted
        const kind = path.join().replace(/,\d+/g, "");
        if (!missing.has(kind))
            missing.set(kind, path);
    }
    search(value, json, []);
    return [...missing.values()];
}
/** Returns the fields that the text or number from toJSON may lack. Decimals and bytes keep their numbers in other forms, so only texts count there. */
function fieldsMissingInScalar(value, json) {
    const shown = String(json), isDate = builtinClassName(value) === "Date";
    const numbersCount = isDate || !(NUMERIC.test(shown) || Object.values(value).some(ArrayBuffer.isView));
    const mayLack = (field) => (typeof field === "string" ? !shown.includes(field) : numbersCount && typeof field === "number");
    const names = Object.keys(value).filter((name) => !isLibraryState(name) && mayLack(value[name])).map((name) => [name]);
    // The other texts of a library's time or duration say how it was read, and how it is shown.
    return names.length && !isDate && /^(null|[+-]?\d{4,6}-\d\d-.*|-?P[\dT-].*)$/.test(shown) && isNumeric(value) ? [] : names;
}
function isNumeric(value) {
    try {
        return typeof value.valueOf() === "number";
    }
    catch {
        return true; // a time that refuses arithmetic
    }
}
function withoutEffectOnceForEachClass(paths, value, json, tried) {
    const { toJSON } = value, results = tried.get(toJSON) ?? new Map(), name = paths.join(" ");
    const omitted = results.get(name) ?? withoutEffect(paths, value, json);
    tried.set(toJSON, results.set(name, omitted));
    return omitted;
}
/** Changes each field in a copy of the object, and returns those for which toJSON returns the same. */
function withoutEffect(paths, value, json) {
    const givesSame = (path, field) => {
        try {
            return textOf(copyWith(value, path, field).toJSON()) === original;
        }
        catch {
            return false;
        }
    };
    const original = textOf(json);
    // A copy lacks private fields, and an arrow function would read the original.
    if (Object.hasOwn(value, "toJSON") || !givesSame(["toJSON"], value.toJSON)) {
        const source = ToJsonSource.of(value);
        return paths.filter(([name]) => source.ignores(name));
    }
    return paths.filter((path) => variantsOf(path.reduce((owner, name) => owner[name], value)).some((other) => givesSame(path, other)));
}
function copyWith(owner, [name, ...rest], field) {
    if (name === undefined)
        return field;
    const value = copyWith(owner[name], rest, field);
    if (Array.isArray(owner))
        return Object.assign([...owner], { [name]: value });
    const members = Object.getOwnPropertyDescriptors(owner);
    return Object.create(Object.getPrototypeOf(owner), { ...members, [name]: { value, enumerable: members[name]?.enumerable, writable: true, configurable: true } });
}
/** Returns other values for a field. A text is changed at each end and in the middle, because a mask leaves some of it. */
function variantsOf(field) {
    switch (typeof field) {
        case "boolean":
            return [!field];
        case "number":
            return [field > 0 ? -field - 1001 : 1001 - field];
        case "bigint":
            return [field > 0n ? -field - 1001n : 1001n - field];
        case "string": {
            const places = Array.from(field.matchAll(/[a-z\d]/gi), ({ index }) => index);
            const changedAt = (at) => field.slice(0, at) + (/\d/.test(field[at]) ? (field[at] === "1" ? "2" : "1") : /b/i.test(field[at]) ? "c" : "b") + field.slice(at + 1);
            return places.length ? [places[0], places[places.length >> 1], places[places.length - 1]].map(changedAt) : [`b${field}b`];
        }
    }
    return [undefined];
}
