"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.UnhashedFields = void 0;
// Finds the parts of a request that its digest is known not to see.
const classsource_js_1 = require("./classsource.js");
const omittedbytojson_js_1 = require("./omittedbytojson.js");
const tags_js_1 = require("./tags.js");
const MAX_LISTED_FIELDS = 10; // fields in a message
const PRISMA_NULL = Symbol.for("prisma.objectEnumValue");
const isScalar = (value) => value !== undefined && typeof value !== "function" && (typeof value !== "object" || value === null);
/** Reports the fields that are not compared, except those that the user has named. */
class UnhashedFields {
    constructor(report, unseenFields = []) {
        this.report = report;
        this.unseenFields = unseenFields;
        this.holders = []; // the names of the fields that lead to the object that is checked
        this.tried = new Map();
    }
    /** Calls `check` for the value of a field. */
    inField(name, check) {
        this.holders.push(name);
        const checked = check();
        this.holders.pop();
        return checked;
    }
    /** Checks an object that counts by its own enumerable fields. */
    checkObject(value) {
        const kind = (0, tags_js_1.builtinClassName)(value);
        // A signal ends work, and does not say what it is. Prisma's nulls differ only by their class.
        if (ArrayBuffer.isView(value) || kind === "String" || kind === "AbortSignal" || PRISMA_NULL in value)
            return;
        if (kind !== "Object" && kind !== "Error" && !(0, tags_js_1.isPlainObject)(value) && !Object.keys(value).length) {
            const holder = this.holders.at(-1);
            if (!this.isNamed([]))
                this.report(`the request has a ${(0, tags_js_1.className)(value)}${holder ? ` in the field ${holder}` : ""}, whose content is not compared`);
            return;
        }
        const fields = value, unhashed = [...(0, classsource_js_1.privateFieldsOf)(value)];
        for (const name of Reflect.ownKeys(value)) {
            const { enumerable, value: field } = Object.getOwnPropertyDescriptor(value, name) ?? {};
            if (typeof name === "symbol") {
                const isBrand = name === Symbol.toStringTag || typeof field === "symbol" || (field === true && !(0, tags_js_1.isPlainObject)(value));
                if (enumerable && !isBrand && fields[name] !== undefined && typeof fields[name] !== "function")
                    unhashed.push(name.description ?? "");
            }
            else if (!enumerable && !(0, omittedbytojson_js_1.isLibraryState)(name) && isScalar(field)) {
                unhashed.push(name); // an object there is a library's own state
            }
        }
        const parent = Object.getPrototypeOf(value);
        if (parent && !Object.hasOwn(parent, "constructor")) { // as from Object.create(defaults)
            unhashed.push(...Object.keys(parent).filter((name) => !Object.hasOwn(value, name) && typeof parent[name] !== "function"));
        }
        this.reportFields(value, unhashed.map((name) => [name]), "with fields that are not compared");
    }
    /** Checks an array, map or set, which counts only by its items. */
    checkContainer(value) {
        if (!Array.isArray(value) && !(value instanceof Map || value instanceof Set))
            return;
        const members = value;
        const extra = Object.keys(value).slice(Array.isArray(value) ? value.length : 0)
            .filter((name) => !(0, omittedbytojson_js_1.isLibraryState)(name) && members[name] !== undefined && typeof members[name] !== "function");
        this.reportFields(value, [...extra, ...(0, classsource_js_1.privateFieldsOf)(value)].map((name) => [name]), "with fields that are not compared");
    }
    /** Checks that what toJSON has returned depends on all fields of its object. A method for output often omits or masks some. */
    checkToJson(value, json) {
        if (typeof value === "object" && value !== null)
            this.reportFields(value, (0, omittedbytojson_js_1.fieldsOmittedByToJson)(value, json, this.tried), "whose toJSON omits or masks fields");
    }
    isNamed(path) {
        // A minifier renames private fields, so any that is named may be one of those.
        const covers = (named, name) => named === name || `#${named}` === name || (named.startsWith("#") && /^#(?!id$)..?$/.test(name));
        return [...this.holders, ...path].some((name) => this.unseenFields.some((named) => covers(named, name)));
    }
    reportFields(value, paths, fault) {
        if (!paths.length)
            return;
        const names = [...new Set(paths.filter((path) => !this.isNamed(path)).map((path) => path.findLast((name) => !/^\d+$/.test(name)) ?? path[0]))];
        if (!names.length)
            return;
        const list = names.slice(0, MAX_LISTED_FIELDS).join(", ") + (names.length > MAX_LISTED_FIELDS ? " and more" : "");
        this.report(`the request has ${(0, tags_js_1.isPlainObject)(value) ? "an object" : `a ${(0, tags_js_1.className)(value)}`} ${fault} (${list})`);
    }
}
exports.UnhashedFields = UnhashedFields;
