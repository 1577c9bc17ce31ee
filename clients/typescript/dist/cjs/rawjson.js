"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.isRawJson = exports.rawJson = void 0;
exports.parseWithoutRounding = parseWithoutRounding;
// JSON.rawJSON, which holds a number as text, so that it keeps all its digits.
const jsontext_js_1 = require("./jsontext.js");
const rawJson = (text) => JSON.rawJSON(text);
exports.rawJson = rawJson;
const isRawJson = (value) => JSON.isRawJSON?.(value) === true;
exports.isRawJson = isRawJson;
/** The numbers that may have more digits or a larger exponent than a float. It also matches inside strings, which only costs time. */
const LONG_NUMBERS = /[:,[]\s*(-?[\d.]{16,}(?:[eE][+-]?\d+)?|-?[\d.]+[eE][+-]?\d{3,})/g;
/** Reports whether JSON.parse loses digits of a number. A float that another language has written loses none. */
function isRoundedByParse(token) {
    const value = Number(token);
    if (String(value) === token)
        return false;
    if (/^-?\d+$/.test(token))
        return !Number.isSafeInteger(value);
    const digits = (0, jsontext_js_1.extractSignificantDigits)(token);
    if (!digits || digits === (0, jsontext_js_1.extractSignificantDigits)(String(value)))
        return false;
    return digits.length > 17 || digits !== (0, jsontext_js_1.extractSignificantDigits)(value.toExponential(digits.length - 1));
}
function keepRoundedNumberAsText(_name, value, { source } = {}) {
    return typeof value === "number" && source !== undefined && isRoundedByParse(source) ? (0, exports.rawJson)(source) : value;
}
/** Parses a JSON object. A number that no float holds, as other languages record them, becomes a JSON.rawJSON. */
function parseWithoutRounding(text) {
    LONG_NUMBERS.lastIndex = 0;
    for (let found = LONG_NUMBERS.exec(text); found; found = LONG_NUMBERS.exec(text)) {
        if (isRoundedByParse(found[1]))
            return JSON.parse(text, keepRoundedNumberAsText);
    }
    return JSON.parse(text);
}
