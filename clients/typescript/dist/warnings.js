const MAX_REMEMBERED_CAUSES = 256; // causes that are remembered
const MAX_LISTED_KEYS = 100; // keys in a message
const MAX_CAUSE_LENGTH = 300; // characters of a cause
/** Returns a Warn that writes to stderr. It forgets the oldest causes if there are many. */
export function warnings() {
    const seen = new Set();
    return (message, cause = message) => {
        const name = cause.slice(0, MAX_CAUSE_LENGTH);
        if (seen.has(name))
            return;
        if (seen.size === MAX_REMEMBERED_CAUSES)
            seen.delete([...seen][0]);
        seen.add(name);
        console.warn(`onced: ${message.replace(/\p{Cc}/gu, " ")}`);
    };
}
/** Prints what needs an operator, each time. */
export const logError = (message) => console.error(`onced: ${message.replace(/\p{Cc}/gu, " ")}`);
/** Prints keys that need an operator, in as many lines as they take. */
export function logErrorListingKeys(what, keys, remedy) {
    for (let at = 0; at < keys.length; at += MAX_LISTED_KEYS)
        logError(`${what}: ${keys.slice(at, at + MAX_LISTED_KEYS).join(", ")}; ${remedy}`);
}
/** Returns the text of anything that was thrown. */
export const messageOf = (error) => error?.message || String(error);
