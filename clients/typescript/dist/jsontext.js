// Reads JSON as text, where JSON.parse would round numbers or hide repeated members.
import { utf8Length } from "./bytes.js";
import { MAX_DEPTH, canonical } from "./canonical.js";
/** Returns the offset after the string that begins at `start`. */
function endOfString(text, start) {
    let end = start + 1;
    while (end < text.length && text[end] !== '"')
        end += text[end] === "\\" ? 2 : 1;
    return end + 1;
}
/** Returns the tokens of well-formed JSON, without commas and colons, each with its offset. */
function* tokenizeJson(text) {
    const start = /["{}[\]]|[\w.+-]+/g;
    for (let found = start.exec(text); found; found = start.exec(text)) {
        if (found[0] === '"')
            start.lastIndex = endOfString(text, found.index);
        yield [text.slice(found.index, start.lastIndex), found.index];
    }
}
/** Returns the numbers of well-formed JSON as they are written. */
export const numbersOf = (text) => Array.from(tokenizeJson(text), ([token]) => token).filter((token) => /^[-\d]/.test(token));
/** Returns the text of a member of a well-formed JSON object, or "" if there is none. */
export function rawJsonMember(text, name) {
    let depth = 0, from = 0, member;
    for (const [token, at] of tokenizeJson(text)) {
        if (depth === 1 && member === undefined && token[0] === '"') {
            member = JSON.parse(token);
            continue;
        }
        if (depth === 1)
            from = at;
        if (token === "{" || token === "[")
            depth++;
        if (token === "}" || token === "]")
            depth--;
        if (depth !== 1)
            continue;
        if (member === name)
            return text.slice(from, at + token.length);
        member = undefined;
    }
    return "";
}
/** Returns the texts of the objects in a well-formed JSON array of objects. */
export function rawJsonArrayItems(text) {
    const items = [];
    let depth = 0, from = 0;
    for (const [token, at] of tokenizeJson(text)) {
        if ((token === "{" || token === "[") && depth++ === 1)
            from = at;
        if ((token === "}" || token === "]") && --depth === 1)
            items.push(text.slice(from, at + 1));
    }
    return items;
}
/** Returns the canonical form of a document as the cluster defines it. Throws if it has none. */
export function canonicalizeJsonText(text) {
    JSON.parse(text);
    if (!text.isWellFormed())
        throw new TypeError("it has half of a surrogate pair, which is no text");
    return new Canonicalizer(text).readValue(0);
}
const NUMBER_OR_LITERAL = /[\w.+-]+/y;
/** Reads well-formed JSON, and returns each value in its canonical form. Only strings with escapes are decoded. */
class Canonicalizer {
    constructor(text) {
        this.text = text;
        this.at = 0;
        this.sorted = new Map(); // by the first name
    }
    readValue(depth) {
        const first = this.skipToToken();
        if (first === '"') {
            const quoted = this.readQuoted();
            return quoted.includes("\\") ? canonical(JSON.parse(quoted)) : quoted;
        }
        if (first === "t" || first === "f" || first === "n")
            return this.readWord();
        if (first !== "[" && first !== "{")
            return canonicalNumber(this.readWord());
        if (depth === MAX_DEPTH)
            throw new TypeError(`it nests deeper than ${MAX_DEPTH} levels`);
        this.at++;
        const form = first === "[" ? `[${this.readItems(depth + 1)}]` : `{${this.readMembers(depth + 1)}}`;
        this.at++;
        return form;
    }
    readItems(depth) {
        const items = [];
        while (this.skipToToken() !== "]")
            items.push(this.readValue(depth));
        return items.join();
    }
    readMembers(depth) {
        const names = [], members = [];
        while (this.skipToToken() !== "}") {
            const quoted = this.readQuoted(), escaped = quoted.includes("\\"), name = escaped ? JSON.parse(quoted) : quoted.slice(1, -1);
            names.push(name);
            members.push(`${escaped ? canonical(name) : quoted}:${this.readValue(depth)}`);
        }
        return this.orderOf(names).map((i) => members[i]).join();
    }
    /** Returns the indexes of names in their canonical order. Most objects of a large document repeat the names of another. */
    orderOf(names) {
        const known = this.sorted.get(names[0]);
        if (known?.names.length === names.length && known.names.every((name, i) => name === names[i]))
            return known.order;
        const order = names.map((_, i) => i).sort((a, b) => (names[a] < names[b] ? -1 : names[a] > names[b] ? 1 : 0));
        const repeated = order.find((index, i) => i > 0 && names[index] === names[order[i - 1]]);
        if (repeated !== undefined)
            throw new TypeError(`it has the field ${JSON.stringify(names[repeated])} twice`);
        this.sorted.set(names[0], { names, order });
        return order;
    }
    /** Skips white space, commas and colons, and returns the next character. */
    skipToToken() {
        let code = this.text.charCodeAt(this.at);
        while (code <= 0x20 || code === 0x2c || code === 0x3a)
            code = this.text.charCodeAt(++this.at);
        return this.text[this.at];
    }
    readQuoted() {
        return this.text.slice(this.at, (this.at = endOfString(this.text, this.at)));
    }
    readWord() {
        NUMBER_OR_LITERAL.lastIndex = this.at;
        NUMBER_OR_LITERAL.test(this.text);
        return this.text.slice(this.at, (this.at = NUMBER_OR_LITERAL.lastIndex));
    }
}
export const extractSignificantDigits = (token) => /[1-9](\d*[1-9])?/.exec(token.replace(/[eE].*|\./g, ""))?.[0] ?? "";
/** Integers keep their digits. Other numbers must not have the form of a different one. */
function canonicalNumber(token) {
    if (/^-?[1-9]\d{0,299}$/.test(token))
        return token;
    const value = Number(token), form = canonical(value);
    if (token.length <= 15 && Math.abs(value) >= 2 ** -1022)
        return form; // a float keeps any 15 digits
    if (/^-?\d+$/.test(token))
        return value === 0 ? "0" : token;
    const digits = extractSignificantDigits(token);
    if (!digits || (digits.length === 17 && Math.abs(value) >= 2 ** -1022 && !Number.isInteger(value)))
        return form;
    if (digits.length > 17 || extractSignificantDigits(value.toExponential(digits.length - 1)) !== digits)
        throw new TypeError(`no float holds ${token}`);
    return form;
}
/** JSON that is passed on as it is, so that its numbers keep their digits. */
export class Verbatim {
    constructor(text) {
        this.text = text;
    }
    /** The size that a namespace's limit counts. */
    get bytes() {
        return utf8Length(this.text);
    }
}
/** Like JSON.stringify, for an object whose `response` may be Verbatim. */
export function bodyText(body) {
    const { response } = body;
    if (!(response instanceof Verbatim))
        return JSON.stringify(body);
    const others = JSON.stringify({ ...body, response: undefined });
    return `${others === "{}" ? "{" : `${others.slice(0, -1)},`}"response":${response.text}}`;
}
