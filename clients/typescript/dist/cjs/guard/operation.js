"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.routeOf = exports.isEquivalentPath = void 0;
exports.httpOperationName = httpOperationName;
exports.operationsForPathSpellings = operationsForPathSpellings;
exports.redirectTargetPath = redirectTargetPath;
exports.isTrailingSlashRedirect = isTrailingSlashRedirect;
// Paths that differ only in their escaping or in a final slash are one operation.
const canonical_js_1 = require("../canonical.js");
const message_js_1 = require("./message.js");
async function httpOperationName(method, path) {
    const name = `${method.toUpperCase()} ${path}`;
    return /^[ -~]{0,128}$/.test(name) ? name : `${method.toUpperCase()} ${await (0, canonical_js_1.digest)(name)}`;
}
/** Returns one spelling for all escapings of a path. An escaped slash stays different from a slash. */
function normalizePathEscaping(path, escaped = /[^\w$&+,.:;=@~-]/g) {
    return path.split("/").map((segment) => segment
        .replace(/%([\da-f]{2})/gi, (_, code) => String.fromCharCode(parseInt(code, 16)))
        .replace(escaped, (c) => `%${c.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`)).join("/");
}
const toggleTrailingSlash = (path) => (path.endsWith("/") ? path.slice(0, -1) : `${path}/`);
const isEquivalentPath = (a, b) => [normalizePathEscaping(a), toggleTrailingSlash(normalizePathEscaping(a))].includes(normalizePathEscaping(b));
exports.isEquivalentPath = isEquivalentPath;
/**
 * Returns other names that the request's operation may be recorded under. `stored` is the
 * record's, if it can be read. Without it, or if it is a digest, the usual spellings are guessed.
 */
async function operationsForPathSpellings({ method, path }, stored) {
    const prefix = `${method.toUpperCase()} `;
    if (stored?.startsWith(prefix) && (0, exports.isEquivalentPath)(stored.slice(prefix.length), path))
        return [stored];
    const usual = [path, normalizePathEscaping(path), normalizePathEscaping(path, /[^\w.~-]/g), normalizePathEscaping(path, /[^\w$&+,.:;=@~!'()*-]/g)];
    const spellings = new Set(usual.flatMap((spelling) => [spelling, toggleTrailingSlash(spelling)]));
    spellings.delete(path);
    const names = await Promise.all([...spellings].map((spelling) => httpOperationName(method, spelling)));
    return names.filter((name) => stored === undefined || name === stored);
}
/** Returns the path that a 301, 307 or 308 leads to, if it changes neither host nor query. */
function redirectTargetPath(request, response) {
    const location = (0, message_js_1.header)(response.headers, "Location");
    if (![301, 307, 308].includes(response.status) || !location)
        return undefined;
    try {
        const from = new URL(`http://${(0, message_js_1.header)(request.headers, "Host") || "localhost"}${request.path}?${request.query}`), to = new URL(location, from);
        const sameHost = [from.host, (0, message_js_1.header)(request.headers, "X-Forwarded-Host"), request.host].includes(to.host);
        return sameHost && to.search === from.search ? to.pathname : undefined;
    }
    catch {
        return undefined;
    }
}
/** Reports whether a response only asks for the same request with or without the final slash. */
function isTrailingSlashRedirect(request, response) {
    const to = redirectTargetPath(request, response);
    // Clients follow a 301 with GET, so a handler may send it after its effect.
    return response.status !== 301 && to !== undefined && normalizePathEscaping(to) === toggleTrailingSlash(normalizePathEscaping(request.path));
}
/** Guesses the route of a path. A segment with a digit is taken for an id, unless it is a version. */
const routeOf = (path) => path.split("/").map((segment) => (/\d/.test(segment) && !/^v\d+$/.test(segment) ? "*" : segment)).join("/");
exports.routeOf = routeOf;
