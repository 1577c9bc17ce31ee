"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Verbatim = exports.extractSignificantDigits = exports.numbersOf = void 0;
exports.rawJsonMember = rawJsonMember;
exports.rawJsonArrayItems = rawJsonArrayItems;
exports.canonicalizeJsonText = canonicalizeJsonText;
exports.bodyText = bodyText;
// Reads JSON as text, where JSON.parse would round numbers or hide repeated members.
const bytes_js_1 = require("./bytes.js");
const canonical_js_1 = require("./canonical.js");
/** Returns the tokens of well-formed JSON, without commas and colons, each with its offset. */
function* tokenizeJson(text) {
    const start = /["{}[\]]|[\w.+-]+/g;
    for (let found = start.exec(text); found; found = start.exec(text)) {
        if (found[0] === '"') {
            let end = found.index + 1;
            while (end < text.length && text[end] !== '"')
                end += text[end] === "\\" ? 2 : 1;
            start.lastIndex = end + 1;
        }
        yield [text.slice(found.index, start.lastIndex), found.index];
    }
}
/** Returns the numbers of well-formed JSON as they are written. */
const numbersOf = (text) => Array.from(tokenizeJson(text), ([token]) => token).filter((token) => /^[-\d]/.test(token));
exports.numbersOf = numbersOf;
/** Returns the text of a member of a well-formed JSON object, or "" if there is none. */
function rawJsonMember(text, name) {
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
function rawJsonArrayItems(text) {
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
function canonicalizeJsonText(text) {
    JSON.parse(text);
    const rest = tokenizeJson(text), nextToken = () => rest.next().value[0];
    function canonicalizeNextJsonValue(token, depth) {
        if (token !== "[" && token !== "{")
            return /^[-\d]/.test(token) ? canonicalNumber(token) : (0, canonical_js_1.canonical)(JSON.parse(token));
        if (depth === canonical_js_1.MAX_DEPTH)
            throw new TypeError(`it nests deeper than ${canonical_js_1.MAX_DEPTH} levels`);
        if (token === "[") {
            const items = [];
            for (let item = nextToken(); item !== "]"; item = nextToken())
                items.push(canonicalizeNextJsonValue(item, depth + 1));
            return `[${items.join()}]`;
        }
        const members = new Map();
        for (let quoted = nextToken(); quoted !== "}"; quoted = nextToken()) {
            const name = JSON.parse(quoted);
            if (members.has(name))
                throw new TypeError(`it has the field ${quoted} twice`);
            members.set(name, canonicalizeNextJsonValue(nextToken(), depth + 1));
        }
        return `{${(0, bytes_js_1.sortPairsByName)(members).map(([name, member]) => `${(0, canonical_js_1.canonical)(name)}:${member}`).join()}}`;
    }
    return canonicalizeNextJsonValue(nextToken(), 0);
}
const extractSignificantDigits = (token) => /[1-9](\d*[1-9])?/.exec(token.replace(/[eE].*|\./g, ""))?.[0] ?? "";
exports.extractSignificantDigits = extractSignificantDigits;
/** Integers keep their digits. Other numbers must not have the form of a different one. */
function canonicalNumber(token) {
    const value = Number(token), form = (0, canonical_js_1.canonical)(value);
    if (/^-?\d+$/.test(token))
        return value === 0 ? "0" : token;
    const digits = (0, exports.extractSignificantDigits)(token);
    if (!digits || (digits.length === 17 && Math.abs(value) >= 2 ** -1022 && !Number.isInteger(value)))
        return form;
    if (digits.length > 17 || (0, exports.extractSignificantDigits)(value.toExponential(digits.length - 1)) !== digits)
        throw new TypeError(`no float holds ${token}`);
    return form;
}
/** JSON that is passed on as it is, so that its numbers keep their digits. */
class Verbatim {
    constructor(text) {
        this.text = text;
    }
    /** The size that a namespace's limit counts. */
    get bytes() {
        return (0, bytes_js_1.utf8Length)(this.text);
    }
}
exports.Verbatim = Verbatim;
/** Like JSON.stringify, for an object whose `response` may be Verbatim. */
function bodyText(body) {
    const { response } = body;
    if (!(response instanceof Verbatim))
        return JSON.stringify(body);
    const others = JSON.stringify({ ...body, response: undefined });
    return `${others === "{}" ? "{" : `${others.slice(0, -1)},`}"response":${response.text}}`;
}
