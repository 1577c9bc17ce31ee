"use strict";
// No declaration of the package may import this file: a user's libraries need not declare setTimeout.
Object.defineProperty(exports, "__esModule", { value: true });
exports.setUnrefTimeout = setUnrefTimeout;
/** Sets a timer that does not keep the process alive. */
function setUnrefTimeout(run, ms) {
    const timer = setTimeout(run, ms);
    if (typeof timer === "number")
        globalThis.Deno?.unrefTimer(timer);
    else
        timer.unref?.();
    return timer;
}
