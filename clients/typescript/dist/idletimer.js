// No declaration of the package may import this file: a user's libraries need not declare setTimeout.
/** Sets a timer that does not keep the process alive. */
export function setUnrefTimeout(run, ms) {
    const timer = setTimeout(run, ms);
    if (typeof timer === "number")
        globalThis.Deno?.unrefTimer(timer);
    else
        timer.unref?.();
    return timer;
}
