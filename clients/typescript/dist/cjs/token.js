"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.tokenOf = tokenOf;
exports.tokenIn = tokenIn;
// The API token, as a text or in a file.
const platform_js_1 = require("./platform.js");
const transport_js_1 = require("./transport.js");
const REREAD = 5000; // ms
/** Returns the token without the white space around it. */
function tokenOf(text) {
    const token = text.trim();
    if (/[^ -~]/.test(token))
        throw new TypeError("the token has a character that tokens do not have: an API token is one line of printable ASCII");
    return token;
}
/** Returns a function that reads the token every few seconds, and with `anew` at once. Concurrent calls share one read. */
function tokenIn(file, warn) {
    let text, readAt = -Infinity, reading;
    async function read() {
        const { readFile } = await (0, platform_js_1.node)("fs/promises");
        try {
            const bytes = await readFile(file);
            const encoding = bytes[0] === 0xff ? "utf-16le" : bytes[0] === 0xfe ? "utf-16be" : "utf-8"; // by the byte order mark
            const token = tokenOf(new TextDecoder(encoding).decode(bytes));
            if (token.includes(" ") && text && text !== token)
                throw new TypeError("it has a space, which tokens do not have");
            if (token)
                text = token;
            else
                warn(`the token's file ${file} is empty, so ${text ? "the previous API token stays in use" : "calls have no API token"}`);
        }
        catch (e) {
            // If the file cannot be read, for example because it is being replaced, use the previous token.
            const fault = new transport_js_1.BadFile(`the token's file ${file}`, e);
            if (text === undefined)
                throw fault;
            warn(`the previous API token stays in use: ${fault.message}`);
        }
        readAt = (0, platform_js_1.now)();
        return text;
    }
    return (anew) => (anew || (0, platform_js_1.now)() - readAt > REREAD ? (reading ??= read().finally(() => (reading = undefined))) : text);
}
