"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.runMarkedAsInsideTx = runMarkedAsInsideTx;
exports.warnInsideTx = warnInsideTx;
// Detects a call of `once` inside the function of `tx`.
const platform_js_1 = require("./platform.js");
let storage;
let loading;
/** Calls the function of `tx`. A runtime without AsyncLocalStorage gives no warning. */
async function runMarkedAsInsideTx(use) {
    await (loading ??= (0, platform_js_1.node)("async_hooks").then(({ AsyncLocalStorage }) => (storage = new AsyncLocalStorage())).catch(() => undefined));
    const state = { open: true };
    try {
        return await (storage ? storage.run(state, async () => await use()) : use());
    }
    finally {
        state.open = false;
    }
}
/** It does not refuse, because the work may have no effect in the database. */
function warnInsideTx(operation, warn) {
    if (!storage?.getStore()?.open)
        return;
    warn(`${operation || "once"} was called inside the transaction of tx, so its key is committed even if its rows are rolled back: `
        + "write those rows without once, or call it outside");
}
