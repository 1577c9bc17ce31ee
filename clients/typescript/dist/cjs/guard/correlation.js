"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.identityLooksLikeCredential = void 0;
exports.readOrCreateCorrelationId = readOrCreateCorrelationId;
// What a request's record may show an operator. It never shows the caller's identity, or lets anybody guess a credential.
const naming_js_1 = require("../naming.js");
const platform_js_1 = require("../platform.js");
const message_js_1 = require("./message.js");
const ID_HEADERS = [message_js_1.CORRELATION_HEADER, "X-Request-Id"];
const CREDENTIAL_HEADER = /auth|token|key|secret|password|credential|jwt|assertion|oidc|cert|sess|sid|cookie/i;
const MIN_MATCH_LENGTH = 8; // characters; a shorter text may be part of another by chance
/** Reports whether a caller function seems to have taken an identity from this value of a header. */
function headerRevealsIdentity(value, identity) {
    if (!identity)
        return false;
    if (value === identity || (identity.length >= MIN_MATCH_LENGTH && value.includes(identity)))
        return true;
    return value.split(/[\s;,=]+/).some((part) => part === identity || (part.length >= MIN_MATCH_LENGTH && identity.includes(part)));
}
/** Returns the id that proxies and services log for a request, or a new one, which is no secret. */
function readOrCreateCorrelationId(headers, keyHeader, identity = "") {
    for (const name of ID_HEADERS) {
        const sent = (0, message_js_1.headerValues)(headers, name).join("\n");
        if (name !== keyHeader && (0, naming_js_1.isValidCorrelationId)(sent) && !headerRevealsIdentity(sent, identity))
            return sent;
    }
    return (0, platform_js_1.hex)(new Uint8Array(16).map(() => Math.random() * 256));
}
/** Reports whether an identity seems to be a credential. With the sent key, guesses of it could be tried against the stored key. */
const identityLooksLikeCredential = (identity, headers, keyHeader) => identity !== "" && headers.some(([name, value]) => name !== keyHeader && CREDENTIAL_HEADER.test(name) && headerRevealsIdentity(value, identity));
exports.identityLooksLikeCredential = identityLooksLikeCredential;
