const MISSING_ID_HINT = "only a call with redriveFor has one, and it does not pass to the guarded calls inside";
/** Returns the effect id of an attempt, without a warning if it has none. */
const attemptEffectIdWithoutWarning = (attempt) => ("effectId" in attempt ? attempt.effectId : undefined);
/**
 * Returns the effect id and the suffix, with nothing between them. Send it as the receiver's
 * idempotency key, with another suffix for each effect. Throws an ordinary error if there is no id.
 */
export function effectIdWith(attempt, suffix = "") {
    if (typeof suffix !== "string")
        throw new TypeError(`the suffix of an effect id is a string, not ${String(suffix)}`);
    if (typeof attempt !== "object" || attempt === null)
        throw new Error(`there is no attempt, and so no effect id: ${MISSING_ID_HINT}`);
    const id = attemptEffectIdWithoutWarning(attempt);
    // Not NotStarted: the work may have had other effects by now.
    if (!id)
        throw new Error(`${attempt.key} has no effect id: ${MISSING_ID_HINT}`);
    return id + suffix;
}
/** Warns when a missing id is read: in a template, it is the same text for every key. */
class UndefinedEffectIdReadWarner {
    constructor(warn) {
        this.warn = warn;
    }
    get(attempt, name) {
        if (name === "effectId" && attempt.effectId === undefined) {
            this.warn(`the work reads an effectId that is undefined: ${MISSING_ID_HINT}. A receiver that gets a key such as "undefined-charge" takes all `
                + "calls for one. Use effectIdWith(attempt, suffix), which fails without an id");
        }
        return Reflect.get(attempt, name);
    }
}
/** Returns an attempt without an effect id as its work gets it. A getter would make `"effectId" in attempt` true. */
export const warningOfMissingId = (attempt, warn) => new Proxy(attempt, new UndefinedEffectIdReadWarner(warn));
