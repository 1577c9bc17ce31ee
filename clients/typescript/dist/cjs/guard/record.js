"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.recordedResponseLacksBody = exports.UNRECORDED_HEADERS = exports.OMITTED_HEADER = exports.FOR_THE_GUARD = void 0;
exports.encodeResponseForRecord = encodeResponseForRecord;
exports.buildReplayResponse = buildReplayResponse;
exports.describeLoss = describeLoss;
// Responses as they are recorded. The forms are those of the gateway.
const bytes_js_1 = require("../bytes.js");
const jsontext_js_1 = require("../jsontext.js");
const tags_js_1 = require("../tags.js");
const message_js_1 = require("./message.js");
/** Headers of a response that are meant for the guard, and do not reach the caller. */
exports.FOR_THE_GUARD = ["Onced-Ttl", "Onced-Guard"];
exports.OMITTED_HEADER = "Onced-Response-Omitted";
exports.UNRECORDED_HEADERS = [
    ...(0, message_js_1.hopByHopNames)([]), "Proxy-Authenticate", "Proxy-Authorization", "Proxy-Authentication-Info",
    "Set-Cookie", "Set-Cookie2", "Authorization", "Www-Authenticate", "Date", "Server",
    "Content-Length", "X-Correlation-Id", "Idempotent-Replayed", "Onced-Outcome",
    exports.OMITTED_HEADER,
    ...exports.FOR_THE_GUARD,
];
/** What the cluster redacts in a text (idem/secret_detection.go), except for JWTs. */
const SECRET = /-----BEGIN [A-Z\d ]*PRIVATE KEY( BLOCK)?-----|(?<![A-Za-z\d])((AKIA[A-Z\d]{16}|S[A-Z2-7]{55})(?![A-Za-z\d])|gh[a-z]_[A-Za-z\d]{16}|sk_(live|test)_[A-Za-z\d])/;
/** The first part of what may be a JWT. Starting only at a part's edge keeps the search linear. */
const BEFORE_TWO_DOTS = /(?<![\w-])[\w-]+(?=\.[\w-]+\.)/g;
function survivesRedaction(text) {
    return text !== undefined && !SECRET.test(text) && !text.match(BEFORE_TWO_DOTS)?.some((part) => /(^|[_-])eyJ/.test(part));
}
/** Returns a response in at most limit bytes of JSON, if need be without its body and headers. */
function encodeResponseForRecord(response, limit) {
    for (const form of storableResponseFormsBestFirst(response, limit)) {
        const text = JSON.stringify(form);
        if (3 * text.length <= limit || (0, bytes_js_1.utf8Length)(text) <= limit)
            return form;
    }
    return { status: response.status, headers: [] };
}
/** Reports whether a recorded response lacks its body. */
const recordedResponseLacksBody = (recorded) => !("body" in recorded || "bodyBase64" in recorded);
exports.recordedResponseLacksBody = recordedResponseLacksBody;
/** Yields the forms of a response, the preferred one first. */
function* storableResponseFormsBestFirst({ status, headers, body, trailers }, limit) {
    const kept = (0, bytes_js_1.sortPairsByName)((0, message_js_1.without)(headers, [...exports.UNRECORDED_HEADERS, ...(0, message_js_1.hopByHopNames)(headers)]));
    if (trailers?.length)
        kept.push(["Trailer", trailers.join(", ")]);
    const head = { status, headersBase64: kept.map(([name, value]) => (0, bytes_js_1.toSpacedBase64)((0, bytes_js_1.toLatin1)(`${name}: ${value}`))) };
    if (body.length * 4 / 3 <= limit)
        yield { status, headersBase64: head.headersBase64, bodyBase64: (0, bytes_js_1.toSpacedBase64)(body) };
    const texts = kept.map(([name, value]) => [name, (0, message_js_1.decodeHeaderAsUtf8)(value)]);
    const shortHead = texts.flat().every(survivesRedaction) ? { status, headers: texts } : head;
    if (body.length <= limit) {
        const text = (0, bytes_js_1.fromUtf8)(body);
        if (survivesRedaction(text))
            yield { ...shortHead, body: text };
        const dense = (0, bytes_js_1.toBase64)(body);
        yield { ...shortHead, bodyBase64: survivesRedaction(dense) ? dense : (0, bytes_js_1.toSpacedBase64)(body) };
    }
    yield head;
    yield shortHead;
}
/** Returns the replay of a settled record, if it has a response. `text` returns its response as JSON. */
function buildReplayResponse(settled, text) {
    // A Failed that a handler threw is a response even without a response.
    if ((settled.response ?? null) === null && (settled.status !== "failed" || settled.resolution))
        return undefined;
    const { status, headers, body } = decodeRecordedResponse(settled.response) ?? parseOperatorOrProbeResponse(settled, text());
    const valid = headers.filter(([name, value]) => message_js_1.HEADER_NAME.test(name) && /^[\t -~\x80-\xff]*$/.test(value));
    const kept = (0, message_js_1.without)(valid.map(([name, value]) => [(0, message_js_1.headerName)(name), value]), [...exports.UNRECORDED_HEADERS, ...(0, message_js_1.hopByHopNames)(valid)]);
    kept.push(["Idempotent-Replayed", "true"]);
    const trailers = (0, message_js_1.header)(valid, "Trailer").split(", ").filter((name) => (0, message_js_1.header)(kept, name));
    if (body)
        return trailers.length ? { status, headers: kept, body, trailers } : { status, headers: kept, body };
    return { status, headers: [...(0, message_js_1.without)(kept, ["Content-Encoding"]), [exports.OMITTED_HEADER, "true"]], body: new Uint8Array() };
}
/** Says what the replay of a record lacks of the first response. Returns undefined if it lacks nothing. */
function describeLoss({ response, responseOmitted, redacted }, replay) {
    if (responseOmitted)
        return "its response was not stored";
    if (redacted?.length)
        return "secrets were removed from its stored response";
    if (!(0, message_js_1.header)(replay.headers, exports.OMITTED_HEADER))
        return undefined;
    if ((0, message_js_1.hasBody)(replay.status))
        return "the body of its response was not stored";
    return response.headers?.length === 0 ? "the headers of its response were not stored" : undefined;
}
/** Distinguishes a response from a body that happens to have a member `status`. */
function looksLikeHttpResponse(value, members) {
    return (0, tags_js_1.isNonArrayObject)(value) && typeof value.status === "number" && /^[2-5]\d\d$/.test(String(value.status))
        && Object.keys(value).every((name) => name === "status" || members.includes(name));
}
/** Reads headers that were written as text: a list of pairs, or an object. */
function parseRecordedPlainHeaders(given) {
    const pairs = (0, tags_js_1.isNonArrayObject)(given) ? Object.entries(given) : given ?? [];
    if (!Array.isArray(pairs) || !pairs.every((pair) => Array.isArray(pair) && pair.length === 2 && pair.every((part) => typeof part === "string")))
        return undefined;
    return pairs.map(([name, value]) => [(0, message_js_1.headerName)(name), (0, bytes_js_1.fromLatin1)((0, bytes_js_1.toUtf8)(value))]);
}
/** Reads what a guard has recorded. */
function decodeRecordedResponse(response) {
    if (!looksLikeHttpResponse(response, ["headers", "headersBase64", "body", "bodyBase64"]) || (0, tags_js_1.isNonArrayObject)(response.headers))
        return undefined;
    const { status, body, bodyBase64, headersBase64 } = response, headers = parseRecordedPlainHeaders(response.headers);
    if (!headers || typeof (body ?? bodyBase64 ?? "") !== "string")
        return undefined;
    try {
        for (const line of (headersBase64 ?? [])) {
            const [name, value = ""] = (0, bytes_js_1.fromLatin1)((0, bytes_js_1.fromSpacedBase64)(line)).split(/: ([^]*)/);
            headers.push([name, value]);
        }
        return { status, headers, body: typeof body === "string" ? (0, bytes_js_1.toUtf8)(body) : typeof bodyBase64 === "string" ? (0, bytes_js_1.fromSpacedBase64)(bodyBase64) : undefined };
    }
    catch {
        return undefined;
    }
}
/** Reads what a person or a probe has given: a whole response, or only a body. */
function parseOperatorOrProbeResponse({ status: verdict, errorCode = "", response }, text) {
    let status = verdict === "failed" ? Number(/^http_([45]\d\d)$/.exec(errorCode)?.[1] ?? 422) : 200, headers = [];
    if (looksLikeHttpResponse(response, ["headers", "body"])) {
        const given = parseRecordedPlainHeaders(response.headers);
        if (given)
            [status, headers, text] = [response.status, given, (0, jsontext_js_1.rawJsonMember)(text, "body")];
    }
    if (!text && status < 300 && (0, message_js_1.hasBody)(status))
        return { status, headers }; // an empty body is written as ""
    if (text.startsWith('"'))
        return { status, headers, body: (0, bytes_js_1.toUtf8)(JSON.parse(text)) };
    if (text && !(0, message_js_1.header)(headers, "Content-Type"))
        headers.push(["Content-Type", "application/json"]);
    return { status, headers, body: (0, bytes_js_1.toUtf8)(text) };
}
