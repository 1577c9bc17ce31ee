"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.warnOfNamesake = warnOfNamesake;
const MOST = 10_000; // operations that are remembered
const first = new Map(); // by namespace and operation
/** Notes a function with a default operation, and warns if another has the same. */
function warnOfNamesake(namespace, run, warn) {
    // Closures of one definition are one function. Bound functions all have the same source.
    const source = String(run), identity = source.endsWith("{ [native code] }") ? run : source;
    const name = `${namespace} ${run.name}`;
    if (!first.has(name)) {
        if (first.size >= MOST)
            first.clear();
        first.set(name, identity);
    }
    if (first.get(name) === identity)
        return;
    const operation = JSON.stringify(run.name);
    warn(`two wrapped functions have the operation ${operation}. With the same key and request, one is skipped and gets the other's result. `
        + `Give a new function its own operation and key prefix. One that has run also needs formerOperations: [${operation}]`);
}
