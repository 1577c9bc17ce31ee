import { ms } from "../duration.js";
import { HEADER_NAME, headerName } from "./message.js";
export const CHANGING = ["POST", "PUT", "PATCH", "DELETE"];
/** Returns the guarded methods in upper case. */
export function methodsOf({ methods = CHANGING }) {
    return String(methods ?? CHANGING).toUpperCase().split(/[\s,|]+/).flatMap((method) => (method === "*" || method === "ALL" ? CHANGING : [method]));
}
const USUAL_HEADER = "Idempotency-Key";
export const keyHeaderOf = (rules) => headerName(rules.keyHeader ?? USUAL_HEADER);
export const effectHeaderOf = (rules) => headerName(rules.effectHeader ?? USUAL_HEADER);
/** Reports whether the effect id goes into a header in which callers send a key. */
export const replacesKey = (rules) => [USUAL_HEADER, keyHeaderOf(rules)].includes(effectHeaderOf(rules));
/** Throws if the rules cannot work. */
export function checkRules(rules) {
    if (rules?.caller !== "none" && typeof rules?.caller !== "function") {
        throw new TypeError('caller: name a function that tells who sent a request, or "none" if there is one caller alone');
    }
    if (rules.caller !== "none" && typeof rules.probe?.ask === "string" && !/\{(caller|effectId)\}/.test(rules.probe.ask)) {
        throw new TypeError("probe: its URL needs {caller}, as two callers may use the same key: one would be told what the other did");
    }
    const { keyHeader, onOmitted } = rules;
    if (keyHeader !== undefined && !(typeof keyHeader === "string" && HEADER_NAME.test(keyHeader)))
        throw new TypeError(`keyHeader: ${JSON.stringify(keyHeader)} is not a header name`);
    if (![undefined, "replay", "refuse"].includes(onOmitted))
        throw new TypeError(`onOmitted: use "replay" or "refuse", not ${JSON.stringify(onOmitted)}`);
    const { keepSentKey, uncertainStatuses = [] } = rules;
    if (keepSentKey !== undefined && typeof keepSentKey !== "boolean")
        throw new TypeError(`keepSentKey: use true or false, not ${JSON.stringify(keepSentKey)}`);
    if (!Array.isArray(uncertainStatuses) || !uncertainStatuses.every((status) => Number.isInteger(status) && status >= 400 && status < 600)) {
        throw new TypeError(`uncertainStatuses: use a list of numbers from 400 to 599, such as [429], not ${JSON.stringify(uncertainStatuses)}`);
    }
    if (rules.redriveFor === undefined) {
        if (rules.effectHeader !== undefined)
            throw new TypeError("effectHeader: there is an effect id only with redriveFor");
        return;
    }
    if (!(ms(rules.redriveFor) >= ms("1s") && ms(rules.redriveFor) <= ms("720h")))
        throw new TypeError('redriveFor: use "1s" to "720h"');
    if (!HEADER_NAME.test(effectHeaderOf(rules)))
        throw new TypeError(`effectHeader: ${JSON.stringify(rules.effectHeader)} is not a header name`);
    if (rules.probe && replacesKey(rules)) {
        throw new TypeError("probe: it asks about the caller's key, which redriveFor replaces: name another header in effectHeader");
    }
}
