// Refuses a second wrapped function that gets the same operation from its name, and so would be given the first one's results.
import { refused } from "./errors.js";
import { builtinModule } from "./platform.js";
const MAX_DEFINITIONS = 10_000; // that are remembered for a namespace
const MAX_RECENT_KEYS = 8192; // the latest keys, and as many before them, are remembered with their function
const MAX_FRAMES = 8;
const LONGEST_MINIFIED_NAME = 2;
const LONGEST_WRITTEN_LINE = 300; // characters; a longer one comes from a minifier
/** Returns the program's own calls that led to `wrap`, or none if the runtime does not tell. */
function framesAboveWrap() {
    const frames = builtinModule("util")?.getCallSites?.(MAX_FRAMES + 3) ?? [];
    return frames.slice(3).filter(({ scriptName }) => !scriptName.startsWith("node:"));
}
const fileOf = ({ scriptName }) => scriptName.replace(/[?#].*/, "");
const isBound = (source) => source.endsWith("{ [native code] }");
/** Removes what differs between two builds of one source: layout, and names that a minifier or bundler has made. */
const withoutBuildNames = (source) => source.replace(/("(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*')|[A-Za-z_$][\w$]*|\s+/g, (word, text) => text ?? (word.length <= LONGEST_MINIFIED_NAME || word.includes("__") ? "" : word.trim().replace(/\$?\d+$/, "")));
const isMinified = (source) => !/\n|\) \{| => /.test(source);
/** Returns what a minifier keeps of a source: its texts, and the names of members. */
const keptByMinifiers = (source) => [...new Set(Array.from(source.matchAll(/(["'`])([^"'`$\n]*)\1|\.([A-Za-z]\w{2,})/g), (found) => found[2] ?? found[3]))].sort().join();
/** Returns a key function as a template such as `event:{0.id}`, if its key depends on nothing but fields of its arguments. */
function templateOf(key) {
    const [, list, body] = /^\(?([\w$\s,{}]*)\)?\s*=>\s*([^]*)$/.exec(String(key)) ?? [];
    if (!body)
        return undefined;
    const roots = new Map();
    for (const [position, parameter] of (list.match(/\{[^}]*\}|[\w$]+/g) ?? []).entries()) {
        for (const name of parameter.match(/[\w$]+/g) ?? [])
            roots.set(name, parameter === name ? `${position}` : `${position}.${name}`);
    }
    const template = (/^`([^`]*)`$/.exec(body.trim())?.[1] ?? `\${${body}}`)
        .replace(/\$\{\s*([\w$]+)((?:\.[\w$]+)*)\s*\}/g, (whole, root, fields) => (roots.has(root) ? `{${roots.get(root)}${fields}}` : whole));
    return template.includes("${") ? undefined : template;
}
/** A function as it was first wrapped. All closures of one source are one definition. */
export class Definition {
    constructor(operation, source, frames) {
        this.operation = operation;
        this.source = source;
        this.frames = frames;
    }
    get place() {
        return this.frames.length ? ` at ${fileOf(this.frames[0])}:${this.frames[0].lineNumber}` : "";
    }
    /** Whether the source and its place say enough to fail a program at its start. */
    get isPlainlyWritten() {
        return !isBound(this.source) && this.frames[0]?.columnNumber <= LONGEST_WRITTEN_LINE;
    }
    /** Reports whether this is another function, and not the same one from a reloaded module or another bundle. */
    differsFrom(other) {
        if (other === this)
            return false;
        const reloaded = this.frames.some((own) => other.frames.some((frame) => fileOf(frame) === fileOf(own) && frame.scriptId !== own.scriptId));
        if (reloaded)
            return false;
        if (this.frames.length && this.frames[0].scriptId === other.frames[0]?.scriptId)
            return true;
        if (isBound(this.source))
            return this.frames[0]?.columnNumber <= LONGEST_WRITTEN_LINE;
        const essenceOf = isMinified(this.source) === isMinified(other.source) ? withoutBuildNames : keptByMinifiers;
        return essenceOf(this.source) !== essenceOf(other.source);
    }
}
const remedy = (operation) => `Give the new one its own operation and key prefix. If it has already run, keep its keys, and add formerOperations: [${JSON.stringify(operation)}]`;
/** The wrapped functions of one namespace that have no operation of their own. */
export class Namesakes {
    constructor() {
        this.byFunction = new WeakMap();
        this.bySource = new Map();
        this.byTemplate = new Map();
        this.recentKeys = new Map();
        this.earlierKeys = new Map();
    }
    static { this.all = new WeakMap(); }
    /** Returns those of all clients that reach the same keys in the same way. */
    static of(transport, endpoints, namespace) {
        const known = Namesakes.all.get(transport) ?? new Map(), name = `${namespace} ${[...endpoints].sort().join()}`;
        const namesakes = known.get(name) ?? new Namesakes();
        if (known.size >= MAX_DEFINITIONS)
            known.clear();
        Namesakes.all.set(transport, known.set(name, namesakes));
        return namesakes;
    }
    /** Notes a function, and throws if another one certainly has the same operation and keys. Only `wrap` itself may call this. */
    define(run, key) {
        if (this.bySource.size + this.byTemplate.size >= MAX_DEFINITIONS)
            for (const known of [this.bySource, this.byTemplate])
                known.clear();
        let definition = this.byFunction.get(run);
        if (!definition) {
            // Bound functions all have the same source, so they count by where they are wrapped.
            const source = String(run), frames = isBound(source) ? framesAboveWrap() : undefined;
            const name = `${run.name} ${frames?.[0] ? `${fileOf(frames[0])}:${frames[0].lineNumber}:${frames[0].columnNumber}` : source}`;
            definition = this.bySource.get(name) ?? new Definition(run.name, source, frames ?? framesAboveWrap());
            this.bySource.set(name, definition);
            this.byFunction.set(run, definition);
        }
        // A minifier gives different functions one short name, or none. A key without text of its own says nothing about those.
        const template = definition.isPlainlyWritten ? templateOf(key) : undefined;
        if (template === undefined || (run.name.length <= LONGEST_MINIFIED_NAME && !/\w/.test(template.replace(/\{[^}]*\}/g, ""))))
            return definition;
        const first = this.byTemplate.get(`${run.name} ${template}`);
        if (first && definition.differsFrom(first)) {
            throw new TypeError(`another function${first.place} has the operation ${JSON.stringify(run.name)} and the same keys, so one would get the other's results. ${remedy(run.name)}`);
        }
        this.byTemplate.set(`${run.name} ${template}`, definition);
        return definition;
    }
    /** Notes the key of a call, and throws if another function with the same operation has recently used it. */
    use(definition, key) {
        const { operation } = definition, name = `${key} ${operation}`, first = this.recentKeys.get(name) ?? this.earlierKeys.get(name);
        if (first && definition.differsFrom(first)) {
            throw refused("invalid_request", `another function${first.place} has used the key ${key} and the operation ${JSON.stringify(operation)}, `
                + `so this one would get its result. ${remedy(operation)}`);
        }
        if (this.recentKeys.size >= MAX_RECENT_KEYS)
            [this.earlierKeys, this.recentKeys] = [this.recentKeys, new Map()];
        this.recentKeys.set(name, definition);
    }
}
