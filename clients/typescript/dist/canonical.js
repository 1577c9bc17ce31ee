import { sha256, sha256AtOnce } from "./platform.js";
export const MAX_DEPTH = 64;
/**
 * Returns the canonical JSON of a value: RFC 8785, except that integers keep all digits. A
 * bigint is an integer. See docs/reference/semantics.md, "Requests: what counts as the same".
 */
export function canonical(value, depth = 0) {
    if (typeof value?.toJSON === "function")
        value = value.toJSON();
    switch (typeof value) {
        case "bigint":
            return value.toString();
        case "number":
            if (!Number.isFinite(value))
                throw new TypeError(`the request has the number ${value}, and JSON has none such`);
            return String(value);
        case "string":
            if (!/[^ !#-[\]-\ud7ff]/.test(value))
                return `"${value}"`; // nothing to escape
            if (!value.isWellFormed())
                throw new TypeError("the request has half of a surrogate pair, which is no text");
            return JSON.stringify(value);
        case "boolean":
            return String(value);
        case "object":
            if (value === null)
                return "null";
            break;
        default:
            throw new TypeError(`the request has a ${typeof value}, and JSON has no form for it`);
    }
    if (depth === MAX_DEPTH)
        throw new TypeError(`the request nests deeper than ${MAX_DEPTH} levels`);
    if (Array.isArray(value))
        return `[${value.map((item) => canonical(item ?? null, depth + 1)).join()}]`;
    let members = "";
    for (const name of Object.keys(value).sort()) {
        const member = value[name];
        if (member !== undefined)
            members += `${members && ","}${canonical(name)}:${canonical(member, depth + 1)}`;
    }
    return `{${members}}`;
}
/** Returns the digest with which the cluster compares requests. */
export const digest = async (request) => `sha256-${await sha256(canonical(request ?? null))}`;
const NO_REQUEST = "sha256-74234e98afe7498fb5daf1f36ac2d78acc339464f950703b8c019892f982b90b"; // of null
/** Like digest, but undefined if that needs Web Crypto. */
export function digestAtOnce(request) {
    if (request === undefined || request === null)
        return NO_REQUEST;
    const hash = sha256AtOnce(canonical(request));
    return hash && `sha256-${hash}`;
}
