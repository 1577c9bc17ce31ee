"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.MethodFieldCheck = void 0;
// Refuses a POST whose field _method names a guarded method, because middleware inside the guard may give it that method.
// The beginning of a form is searched before the application is called, and the rest while it reads.
const bytes_js_1 = require("../bytes.js");
const errors_js_1 = require("../errors.js");
const FIELD_START = 4096; // bytes of each field that are kept, with the headers of a part
const BOUNDARY = /^\s*multipart\/.*?;\s*boundary\s*=\s*(?:"([^"]+)|([^;\s]+))/i; // frameworks accept more than the digest's parser
const PART_NAME = /;\s*name\s*=\s*"?([^";\r\n]*)/gi;
const METHOD_FIELD = /^_method(\[\d*\])?$/i; // Express makes a list of _method[], and method-override takes its first value
const decodeEscapes = (text) => text.replace(/%([\da-f]{2})/gi, (_, code) => String.fromCharCode(parseInt(code, 16)));
/** Checks one request. */
class MethodFieldCheck {
    constructor(methods, contentType, warn, warnOfJson) {
        this.methods = methods;
        this.contentType = contentType;
        this.warn = warn;
        this.warnOfJson = warnOfJson;
        this.unfinished = "";
        const boundary = BOUNDARY.exec(contentType);
        this.isForm = Boolean(boundary) || /^\s*($|application\/x-www-form-urlencoded)/i.test(contentType);
        this.separator = boundary ? `\n--${boundary[1] || boundary[2]}` : "&";
    }
    /** Checks the query. If that lets JSON pass, which is not searched, it warns. */
    checkQuery(query) {
        this.checkUrlEncoded(query);
        if (!this.refusal && /[/+]json/i.test(this.contentType))
            this.warnOfJson();
    }
    checkUrlEncoded(text) {
        for (const [name, value] of new URLSearchParams(text))
            this.checkField(name, value);
    }
    /** Checks a form as a parser has left it. */
    checkParsed(body) {
        if (typeof body === "string")
            this.checkChunk((0, bytes_js_1.toUtf8)(body), true);
        else if (body instanceof Uint8Array)
            this.checkChunk(body, true);
        else
            for (const [name, values] of Object.entries(body ?? {}))
                for (const value of [values].flat())
                    this.checkField(name, value);
    }
    /** Checks the fields that end in these bytes of the form. */
    checkChunk(bytes, last) {
        const pieces = (this.unfinished + (0, bytes_js_1.fromLatin1)(bytes)).split(this.separator);
        const rest = last ? "" : pieces.pop() ?? "", overlap = this.separator.length;
        this.unfinished = rest.length <= FIELD_START + overlap ? rest : `${rest.slice(0, FIELD_START)}\0${rest.slice(-overlap)}`;
        if (this.separator === "&")
            this.checkUrlEncoded(pieces.join("&"));
        else
            for (const part of pieces)
                this.checkPart(part.slice(0, FIELD_START));
    }
    /** Expects the form again from its first byte. */
    rewind() {
        this.unfinished = "";
    }
    checkPart(part) {
        const [head, value = ""] = part.split(/\r?\n\r?\n/, 2);
        for (const [, name] of head.matchAll(PART_NAME))
            this.checkField(decodeEscapes(name), decodeEscapes(value));
    }
    checkField(name, value) {
        const method = METHOD_FIELD.test(name.trim()) && typeof value === "string" ? value.trim().toUpperCase() : "";
        if (!method || !this.methods.includes(method))
            return;
        this.warn("a POST is refused, because its _method names a guarded method: add POST to methods");
        this.refusal ??= new errors_js_1.Refused("invalid_request", `_method would make a guarded method of an unguarded POST: send the request as ${method}`);
    }
}
exports.MethodFieldCheck = MethodFieldCheck;
