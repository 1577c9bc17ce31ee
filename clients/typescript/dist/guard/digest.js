// What makes one request different from another: its query, its body, and the account that it
// chooses. The gateway's digest is the definition.
import { sortPairsByName, joinWithLengthPrefixes, fromLatin1, fromUtf8, toLatin1 } from "../bytes.js";
import { digest } from "../canonical.js";
import { canonicalizeJsonText, numbersOf } from "../jsontext.js";
import { hex, sha256 } from "../platform.js";
import { requestDigest } from "../request.js";
import { METHOD_OVERRIDE_HEADERS, decodeHeaderAsUtf8, declaredLength, headerValues } from "./message.js";
// Headers with these words in their names choose an account.
const ACCOUNT_HEADER = /account|tenant|org|project|workspace|merchant|company|behalf|impersonat|stripecontext/;
const MIME_TOKEN = "[\\w!#$%&'*+.^`|~{}-]+";
const MEDIA_TYPE = new RegExp(`^${MIME_TOKEN}(/${MIME_TOKEN})?$`);
const PARAMETER = new RegExp(`\\s*;\\s*(${MIME_TOKEN})\\s*=\\s*(?:(${MIME_TOKEN})|"((?:[^"\\\\]|\\\\.)*)")`, "gy");
/** Returns what is digested of a request. */
export async function requestDigestInput(request, warn) {
    const input = queryAndHeadersForDigest(request, decodeUtf8OrQuote), types = headerValues(request.headers, "Content-Type"), media = parseMediaType(types[0] ?? "");
    if (request.body.length && !input.contentEncoding && /^application\/json$|\+json$/.test(media?.type ?? "")) {
        // A parser for text leaves the document as a string of the declared length.
        const parsed = request.json !== undefined && !(typeof request.json === "string" && request.body.length === declaredLength(request.headers));
        const warnOfUnhashed = (fault) => warn(`${fault}, so different requests may count as the same: put the guard before the body parsers`);
        try {
            return { ...input, json: parsed ? await requestDigest(request.json, warnOfUnhashed) : `sha256-${await sha256(canonicalizeJsonText(fromUtf8(request.body) ?? ""))}` };
        }
        catch {
            // it has no canonical form: compare the bytes
        }
    }
    if (types.length !== 1 || !media?.type.startsWith("multipart/"))
        return withBodyHash(input, request.body);
    const others = sortPairsByName(media.parameters).filter(([name]) => name !== "boundary").map(formatMediaParameter);
    return withBodyHash(input, request.body, [media.type, ...others].join("; "), media.parameters.get("boundary"));
}
/** Returns what earlier versions of this package digested. Their records are still replayed. */
export async function legacyRequestDigestInput(request) {
    const input = queryAndHeadersForDigest(request, String), types = headerValues(request.headers, "Content-Type"), type = types.length === 1 ? types[0] : "";
    if (request.body.length && !input.contentEncoding && /^[^;]*[/+]json *(;|$)/i.test(type)) {
        try {
            return { ...input, json: await digest(request.json ?? parseJsonRejectingLongNumbers(new TextDecoder("utf-8", { fatal: true }).decode(request.body))) };
        }
        catch {
            // compare the bytes
        }
    }
    const multipart = /^(multipart\/[\w.+-]+); *boundary="?([^";]+)"?$/i.exec(type);
    return withBodyHash(input, request.body, multipart?.[1].toLowerCase(), multipart?.[2]);
}
function parseJsonRejectingLongNumbers(json) {
    if (numbersOf(json).some((number) => number.replace(/[eE].*|[-.]|^0+/g, "").length > 15))
        throw new TypeError("a long number");
    return JSON.parse(json);
}
/** Returns the Host as the digest covers it, or "". An IP address chooses no account: it is that of one of several equal servers. */
export function hostForDigest(headers) {
    const host = headerValues(headers, "Host").join("");
    return /^(\d+\.\d+\.\d+\.\d+|\[.*\])(:\d*)?$/.test(host) ? "" : host.toLowerCase();
}
function queryAndHeadersForDigest({ query, headers }, decode) {
    const account = sortPairsByName(headers.filter(([name]) => ACCOUNT_HEADER.test(name.toLowerCase().replace(/[-_.]/g, "")) && !name.startsWith("Sec-"))).flat();
    const host = hostForDigest(headers);
    if (host)
        account.push("Host", host);
    const decodeUnlessEmpty = (values) => (values.length ? values.map(decode) : undefined);
    return {
        query: decode(query), contentType: headerValues(headers, "Content-Type").map(decode), contentEncoding: decodeUnlessEmpty(headerValues(headers, "Content-Encoding")),
        account: decodeUnlessEmpty(account), method: decodeUnlessEmpty(METHOD_OVERRIDE_HEADERS.flatMap((name) => headerValues(headers, name))),
    };
}
/** Adds the body's bytes, without the boundary, which clients make anew for each try. */
async function withBodyHash(input, body, type, boundary) {
    const parts = boundary ? `\r\n${fromLatin1(body)}`.split(`\r\n--${boundary}`) : [];
    return parts.length > 2 ? { ...input, contentType: [type], parts: await sha256(joinWithLengthPrefixes(parts.map(toLatin1))) } : { ...input, raw: await sha256(body) };
}
/** Reads bytes as UTF-8. If they are not, it quotes them as Go's strconv.QuoteToASCII does. */
function decodeUtf8OrQuote(value) {
    return decodeHeaderAsUtf8(value) ?? JSON.stringify(value).replace(/[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[\x7f-\xff]/g, (bytes) => {
        const point = decodeHeaderAsUtf8(bytes)?.codePointAt(0) ?? 0;
        if (point < 0x80)
            return hex(toLatin1(bytes)).replace(/../g, "\\x$&");
        return point > 0xffff ? `\\U${point.toString(16).padStart(8, "0")}` : `\\u${point.toString(16).padStart(4, "0")}`;
    });
}
/** Parses a Content-Type. Returns undefined if it is malformed. */
function parseMediaType(value) {
    const [base] = value.split(";"), type = base.trim().toLowerCase(), parameters = new Map();
    let end = base.length;
    for (const [whole, name, token, quoted] of end < value.length ? value.slice(end).matchAll(PARAMETER) : []) {
        const given = token ?? quoted.replace(/\\([()<>@,;:\\"/[\]?=])/g, "$1");
        if ((parameters.get(name.toLowerCase()) ?? given) !== given)
            return undefined;
        parameters.set(name.toLowerCase(), given);
        end += whole.length;
    }
    return MEDIA_TYPE.test(type) && ["", ";"].includes(value.slice(end).trim()) ? { type, parameters } : undefined;
}
/** Writes a parameter as Go's mime.FormatMediaType does. */
function formatMediaParameter([name, value]) {
    if (/[^\t -~]/.test(value))
        return `${name}*=utf-8''${value.replace(/[^\w!#$&+.^`|~{}-]/g, (c) => `%${hex(toLatin1(c)).toUpperCase()}`)}`;
    return new RegExp(`^${MIME_TOKEN}$`).test(value) ? `${name}=${value}` : `${name}="${value.replace(/["\\]/g, "\\$&")}"`;
}
