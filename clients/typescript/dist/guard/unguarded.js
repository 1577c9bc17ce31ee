import { routeOf } from "./operation.js";
/** Headers in which APIs take an idempotency key. X-Request-Id is not one: proxies make a new one for each try. */
const KEY_LIKE_HEADER = /idempoten|^(paypal|repeatability)requestid$/;
const SAFE_METHODS = ["GET", "HEAD", "OPTIONS", "TRACE", "QUERY"];
const MAX_JSON_WARNINGS = 20; // callers choose the paths
/** `methodGuarded`: the request would be guarded if it had a key in `keyHeader`. */
export function warnIfUnguardedHasKey({ method, path, headers }, keyHeader, methodGuarded, warn) {
    if (SAFE_METHODS.includes(method.toUpperCase()))
        return;
    for (const [name] of headers) {
        if (name !== keyHeader && !KEY_LIKE_HEADER.test(name.toLowerCase().replace(/[-_.]/g, "")))
            continue;
        const shown = name.slice(0, 100);
        const remedy = methodGuarded ? `the key is read from ${keyHeader}; to use this header, set keyHeader: "${shown}"` : `add ${method} to methods`;
        warnOfIgnoredIdempotencyKey({ method, path }, `header ${shown}`, remedy, warn);
    }
}
/** Warns once for each route and location of a key. */
export function warnOfIgnoredIdempotencyKey({ method, path }, location, remedy, warn) {
    warn(`${method} ${path.slice(0, 200)} has the ${location} and is not guarded, so a retry runs again: ${remedy}`, `${method} ${location} ${routeOf(path)}`);
}
/** Returns a function that warns of an unguarded POST with JSON, once for each route. */
export function newJsonPostWarner(warn) {
    const warned = new Set();
    return (route) => {
        if (warned.has(route) || warned.size === MAX_JSON_WARNINGS)
            return;
        warned.add(route);
        warn(`POST ${route} with JSON passes unguarded on a path where other methods are guarded. If the service reads _method from JSON, `
            + `a retry runs again: add POST to methods${warned.size === MAX_JSON_WARNINGS ? ". Further routes are not reported" : ""}`);
    };
}
