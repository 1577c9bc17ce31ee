"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.effectHeaderOf = exports.CHANGING = void 0;
exports.methodsOf = methodsOf;
exports.checkRules = checkRules;
const duration_js_1 = require("../duration.js");
const message_js_1 = require("./message.js");
exports.CHANGING = ["POST", "PUT", "PATCH", "DELETE"];
/** Returns the guarded methods in upper case. */
function methodsOf({ methods = exports.CHANGING }) {
    return String(methods ?? exports.CHANGING).toUpperCase().split(/[\s,|]+/).flatMap((method) => (method === "*" || method === "ALL" ? exports.CHANGING : [method]));
}
const effectHeaderOf = (rules) => (0, message_js_1.headerName)(rules.effectHeader ?? "Idempotency-Key");
exports.effectHeaderOf = effectHeaderOf;
/** Throws if the rules cannot work. */
function checkRules(rules) {
    if (rules?.caller !== "none" && typeof rules?.caller !== "function") {
        throw new TypeError('caller: name a function that tells who sent a request, or "none" if there is one caller alone');
    }
    if (rules.caller !== "none" && typeof rules.probe?.ask === "string" && !/\{(caller|effectId)\}/.test(rules.probe.ask)) {
        throw new TypeError("probe: its URL needs {caller}, as two callers may use the same key: one would be told what the other did");
    }
    if (rules.redriveFor === undefined) {
        if (rules.effectHeader !== undefined)
            throw new TypeError("effectHeader: there is an effect id only with redriveFor");
        return;
    }
    if (!((0, duration_js_1.ms)(rules.redriveFor) >= (0, duration_js_1.ms)("1s") && (0, duration_js_1.ms)(rules.redriveFor) <= (0, duration_js_1.ms)("720h")))
        throw new TypeError('redriveFor: use "1s" to "720h"');
    if (!message_js_1.HEADER_NAME.test((0, exports.effectHeaderOf)(rules)))
        throw new TypeError(`effectHeader: ${JSON.stringify(rules.effectHeader)} is no header name`);
    if (rules.probe && (0, exports.effectHeaderOf)(rules) === "Idempotency-Key") {
        throw new TypeError("probe: it asks about the caller's key, which redriveFor replaces: name another header in effectHeader");
    }
}
