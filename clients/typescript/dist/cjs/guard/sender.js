"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.keyHeaderAsLatin1AndUtf8 = keyHeaderAsLatin1AndUtf8;
exports.requireCallerIdentity = requireCallerIdentity;
exports.deriveKeysAndCredentialHashes = deriveKeysAndCredentialHashes;
// Who sent a request, with which key, and what its record is called.
const errors_js_1 = require("../errors.js");
const keys_js_1 = require("../keys.js");
const platform_js_1 = require("../platform.js");
const warnings_js_1 = require("../warnings.js");
const message_js_1 = require("./message.js");
const MAX_FORMER_KEYS = 4;
const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i;
/**
 * Returns the decodings of the key's header, plain or in quotes. The first names new
 * records: the bytes as Latin-1, if that is printable. Guards in Go read them as UTF-8.
 */
function keyHeaderAsLatin1AndUtf8(name, lines) {
    if (!lines.length)
        throw new errors_js_1.Refused("idempotency_key_missing", `the request has no ${name} header: send one that names this intent`);
    const text = lines[0].trim(), quoted = /^"((?:[ !#-[\]-~]|\\["\\])*)"$/.exec(text);
    // There is no fallback: a part of a key, or one of two keys, would be a different key.
    if (!quoted && /^"|,/.test(text))
        throw new errors_js_1.Refused("idempotency_key_invalid", `the ${name} header has more than one key, or a broken one: send exactly one`);
    const keyDecodings = quoted ? [quoted[1].replace(/\\(.)/g, "$1")] : [text, (0, message_js_1.decodeHeaderAsUtf8)(lines[0])?.replace(/^[ \t]+|[ \t]+$/g, "") ?? text];
    const valid = [...new Set(keyDecodings)].filter((key) => [...key].length <= 255 && !keys_js_1.UNPRINTABLE.test(key));
    if (lines.length > 1 || !valid.length)
        throw new errors_js_1.Refused("idempotency_key_invalid", `the key in ${name} has 1 to 255 printable characters, and is there once`);
    if (!valid[0].trim())
        throw new errors_js_1.Refused("idempotency_key_missing", `the ${name} header is empty: send a key that names this intent`);
    return valid;
}
/** Reports whether an identity is a typical value for "not signed in". */
const isAnonymousIdentity = (identity) => /^(null|\(null\)|nil|none|undefined)?$/i.test(identity.replace(/^[ \-0]+|[ \-0]+$/g, ""));
/** Returns the identity that the caller function gives. Refuses one that names nobody. */
async function requireCallerIdentity(caller, warn) {
    try {
        const value = await caller(), identity = String(value ?? "");
        if (keys_js_1.DEFAULT_OBJECT_STRING.test(identity) || typeof value === "function" || value === false || Number.isNaN(value) || identity === "AnonymousUser") {
            const what = typeof value === "function" ? "a function" : keys_js_1.DEFAULT_OBJECT_STRING.exec(identity)?.[0] ?? identity;
            warn(`caller returned ${what}, which names nobody, so the request got 401: return the id of the authenticated user, as in user.id`, "caller names nobody");
        }
        else if (!isAnonymousIdentity(identity)) {
            return identity;
        }
    }
    catch (e) {
        warn(`caller threw an error, so the request got 401: ${(0, warnings_js_1.messageOf)(e)}`, "caller throws");
    }
    throw new errors_js_1.Refused("caller_unknown", "it is not known who sent the request; nothing was run");
}
async function deriveKeysAndCredentialHashes(keyDecodings, identity, policy) {
    const [sent] = keyDecodings, rules = [policy.callerRule, ...policy.formerRules];
    const otherCases = UUID.test(sent) ? [sent.toLowerCase(), sent.toUpperCase()].filter((other) => other !== sent) : [];
    const stored = (spelling, rule) => (0, keys_js_1.storedKey)(spelling, rule === "function" ? identity : "");
    const ownNames = keyDecodings.flatMap((decoding) => rules.map((rule) => stored(decoding, rule)));
    const names = await Promise.all([...ownNames, ...rules.flatMap((rule) => otherCases.map((other) => stored(other, rule)))]);
    const [key, ...formerKeys] = new Set(names), uuidSpellings = new Map(otherCases.map((other, i) => [names[ownNames.length + i], other]));
    const hashes = [];
    if (identity)
        for (const spelling of [...keyDecodings, ...otherCases])
            hashes.push(async () => `sha256-${await (0, platform_js_1.hmac)(`onced identity 1\nfunction\n${identity}`, `0  ${spelling}`)}`);
    if (!identity || policy.formerRules.includes("none"))
        hashes.push(async () => undefined);
    // A UUIDv7 contains the time when it was created, which its hash hides.
    const isHashedUuid7 = key !== sent && /^[\da-f]{8}-[\da-f]{4}-7[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/i.test(sent);
    return { key, formerKeys: formerKeys.slice(0, MAX_FORMER_KEYS), hashes, uuidSpellings, keyBornMs: isHashedUuid7 ? parseInt(sent.slice(0, 13).replace("-", ""), 16) : undefined };
}
