"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.TRANSACTION_ADVICE = void 0;
exports.runMarkedAsInsideTx = runMarkedAsInsideTx;
exports.refuseInsideTx = refuseInsideTx;
// Refuses a guarded function inside the function of `tx`, whose rollback would leave its key committed.
const errors_js_1 = require("./errors.js");
const platform_js_1 = require("./platform.js");
// Shared by all copies of this package.
const STORAGE = Symbol.for("onced.txBodies"), shared = globalThis;
let loading;
exports.TRANSACTION_ADVICE = "If its effect is in the database, write those rows in the function of tx, without another guard. "
    + "If its effect is outside the database, as a card's charge is, set outsideDatabase: true";
function openBody() {
    let body = shared[STORAGE]?.getStore();
    while (body && !body.open)
        body = body.outer;
    return body;
}
/** Calls the function of `tx`. A runtime without AsyncLocalStorage refuses nothing inside it. */
async function runMarkedAsInsideTx(use) {
    await (loading ??= (0, platform_js_1.node)("async_hooks").then(({ AsyncLocalStorage }) => (shared[STORAGE] ??= new AsyncLocalStorage())).catch(() => undefined));
    const storage = shared[STORAGE], body = { open: true, outer: openBody() };
    try {
        return await (storage ? storage.run(body, async () => await use()) : use());
    }
    finally {
        body.open = false;
    }
}
/** The error has no key, so the `tx` around it knows that nothing ran, and releases its own. */
function refuseInsideTx(operation) {
    if (!openBody())
        return;
    throw (0, errors_js_1.refused)("invalid_request", `${operation || "a guarded function"} was called inside the transaction of tx, so its key would stay committed after a rollback. ${exports.TRANSACTION_ADVICE}`);
}
