"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isCredential = void 0;
exports.correlationOf = correlationOf;
// What a request's record may show an operator. It never shows the caller's identity, or lets anybody guess a credential.
const naming_js_1 = require("../naming.js");
const platform_js_1 = require("../platform.js");
const message_js_1 = require("./message.js");
const ID_HEADERS = [message_js_1.CORRELATION, "X-Request-Id"];
const CREDENTIAL = /auth|token|key|secret|password|credential|jwt|assertion|oidc|cert|sess|sid|cookie/i;
const LONG = 8; // characters from which one text is not in another by chance
/** Reports whether a caller function seems to have taken an identity from this value of a header. */
function supplies(value, identity) {
    if (!identity)
        return false;
    if (value === identity || (identity.length >= LONG && value.includes(identity)))
        return true;
    return value.split(/[\s;,=]+/).some((part) => part === identity || (part.length >= LONG && identity.includes(part)));
}
/** Returns the id that proxies and services log for a request, or a new one, which is no secret. */
function correlationOf(headers, keyHeader, identity = "") {
    for (const name of ID_HEADERS) {
        const sent = (0, message_js_1.lines)(headers, name).join("\n");
        if (name !== keyHeader && (0, naming_js_1.isCorrelationId)(sent) && !supplies(sent, identity))
            return sent;
    }
    return (0, platform_js_1.hex)(new Uint8Array(16).map(() => Math.random() * 256));
}
/** Reports whether an identity seems to be a credential. With the sent key, guesses of it could be tried against the stored key. */
const isCredential = (identity, headers, keyHeader) => identity !== "" && headers.some(([name, value]) => name !== keyHeader && CREDENTIAL.test(name) && supplies(value, identity));
exports.isCredential = isCredential;
