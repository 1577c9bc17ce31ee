"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.effectIdHeaderName = exports.keyHeaderName = exports.MUTATING_METHODS = void 0;
exports.guardedMethods = guardedMethods;
exports.validateGuardOptions = validateGuardOptions;
const duration_js_1 = require("../duration.js");
const message_js_1 = require("./message.js");
exports.MUTATING_METHODS = ["POST", "PUT", "PATCH", "DELETE"];
/** Those of IANA's registry, and PURGE. */
const KNOWN_METHODS = `ACL BASELINE-CONTROL BIND CHECKIN CHECKOUT CONNECT COPY DELETE GET HEAD LABEL LINK LOCK MERGE MKACTIVITY MKCALENDAR
  MKCOL MKREDIRECTREF MKWORKSPACE MOVE OPTIONS ORDERPATCH PATCH POST PRI PROPFIND PROPPATCH PURGE PUT QUERY REBIND REPORT
  SEARCH TRACE UNBIND UNCHECKOUT UNLINK UNLOCK UPDATE UPDATEREDIRECTREF VERSION-CONTROL`.split(/\s+/);
/** Before a method that is meant as it is written. */
const LITERAL = "literal:";
/** Returns the guarded methods in upper case. Throws if one is misspelt, because its requests would pass unguarded. */
function guardedMethods({ methods }) {
    const named = String(methods ?? exports.MUTATING_METHODS).toUpperCase().split(/[\s,|]+/).filter(Boolean);
    if (!named.length && !(Array.isArray(methods) && !methods.length)) {
        throw new TypeError("methods: the names are empty, so nothing would be guarded: leave the option out, or write POST, PUT, PATCH or DELETE");
    }
    return named.flatMap((method) => {
        if (method === "*" || method === "ALL")
            return exports.MUTATING_METHODS;
        if (method.startsWith(LITERAL.toUpperCase()))
            return [method.slice(LITERAL.length)];
        if (KNOWN_METHODS.includes(method))
            return [method];
        const meant = exports.MUTATING_METHODS.find((known) => method.length >= known.length - 1 && [...method].every((letter) => known.includes(letter)));
        throw new TypeError(`methods: "${method}" is no method of HTTP: write ${meant ?? "POST, PUT, PATCH or DELETE"}. If your service has such a method, write "${LITERAL}${method}"`);
    });
}
const OPTION_NAMES = [
    "methods", "keyRequired", "keyHeader", "onOmitted", "releaseStatuses", "uncertainStatuses", "keepSentKey", "redriveFor", "effectHeader", "maxBody",
];
/** Throws if an option is spelt as in another language, or in the singular. Other members may be the program's own. */
function refuseMisspeltOptions(rules) {
    const lettersOf = (name) => name.toLowerCase().replace(/[-_]/g, "").replace(/status$/, "statuses");
    for (const name of Object.keys(rules)) {
        const meant = OPTION_NAMES.find((option) => lettersOf(option) === lettersOf(name));
        if (meant && !(meant in rules))
            throw new TypeError(`${name}: there is no such option, so it would be ignored: write ${meant}`);
    }
}
const DEFAULT_KEY_HEADER = "Idempotency-Key";
const keyHeaderName = (rules) => (0, message_js_1.headerName)(rules.keyHeader ?? DEFAULT_KEY_HEADER);
exports.keyHeaderName = keyHeaderName;
const effectIdHeaderName = (rules) => (0, message_js_1.headerName)(rules.effectHeader ?? DEFAULT_KEY_HEADER);
exports.effectIdHeaderName = effectIdHeaderName;
/** Reports whether the effect id goes into a header in which callers send a key. */
const effectIdReplacesKeyHeader = (rules) => [DEFAULT_KEY_HEADER, (0, exports.keyHeaderName)(rules)].includes((0, exports.effectIdHeaderName)(rules));
/** Throws if the rules cannot work. */
function validateGuardOptions(rules) {
    if (rules?.caller !== "none" && typeof rules?.caller !== "function") {
        throw new TypeError('caller: name a function that tells who sent a request, or "none" if there is one caller alone');
    }
    if (rules.caller !== "none" && typeof rules.probe?.ask === "string" && !/\{(caller|effectId)\}/.test(rules.probe.ask)) {
        throw new TypeError("probe: its URL needs {caller}, as two callers may use the same key: one would be told what the other did");
    }
    refuseMisspeltOptions(rules);
    const { keyHeader, onOmitted } = rules;
    if (keyHeader !== undefined && !(typeof keyHeader === "string" && message_js_1.HEADER_NAME.test(keyHeader)))
        throw new TypeError(`keyHeader: ${JSON.stringify(keyHeader)} is not a header name`);
    if (![undefined, "replay", "refuse"].includes(onOmitted))
        throw new TypeError(`onOmitted: use "replay" or "refuse", not ${JSON.stringify(onOmitted)}`);
    const { keepSentKey, releaseStatuses = [], uncertainStatuses = [] } = rules;
    if (keepSentKey !== undefined && typeof keepSentKey !== "boolean")
        throw new TypeError(`keepSentKey: use true or false, not ${JSON.stringify(keepSentKey)}`);
    for (const [name, statuses] of Object.entries({ releaseStatuses, uncertainStatuses })) {
        if (!Array.isArray(statuses) || !statuses.every((status) => Number.isInteger(status) && status >= 400 && status < 600)) {
            throw new TypeError(`${name}: use a list of numbers from 400 to 599, such as [429], not ${JSON.stringify(statuses)}`);
        }
    }
    const both = releaseStatuses.find((status) => uncertainStatuses.includes(status));
    if (both)
        throw new TypeError(`releaseStatuses: ${both} is in uncertainStatuses too: keep it there if it can follow an effect`);
    if (rules.redriveFor === undefined) {
        if (rules.effectHeader !== undefined)
            throw new TypeError("effectHeader: there is an effect id only with redriveFor");
        return;
    }
    if (!((0, duration_js_1.ms)(rules.redriveFor) >= (0, duration_js_1.ms)("1s") && (0, duration_js_1.ms)(rules.redriveFor) <= (0, duration_js_1.ms)("720h")))
        throw new TypeError('redriveFor: use "1s" to "720h"');
    if (!message_js_1.HEADER_NAME.test((0, exports.effectIdHeaderName)(rules)))
        throw new TypeError(`effectHeader: ${JSON.stringify(rules.effectHeader)} is not a header name`);
    if (rules.probe && effectIdReplacesKeyHeader(rules)) {
        throw new TypeError("probe: it asks about the caller's key, which redriveFor replaces: name another header in effectHeader");
    }
}
