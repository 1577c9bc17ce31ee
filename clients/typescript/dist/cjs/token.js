"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.TokenFile = void 0;
exports.tokenOf = tokenOf;
// The API token, as a text or in a file.
const platform_js_1 = require("./platform.js");
const transport_js_1 = require("./transport.js");
const RELOAD_INTERVAL = 5000; // ms
/** Returns the token without the white space around it. */
function tokenOf(text) {
    const token = text.trim();
    if (/[^ -~]/.test(token))
        throw new TypeError("the token has a character that tokens do not have: an API token is one line of printable ASCII");
    return token;
}
/**
 * Reads the token every few seconds. A new one may be half written, so the old one is kept until the new one is
 * accepted, or the old one is refused.
 */
class TokenFile {
    constructor(file, warn) {
        this.file = file;
        this.warn = warn;
        this.candidateRefused = false; // the candidate was refused, and is tried again after the next read
        this.readAt = -Infinity;
    }
    get() {
        if ((0, platform_js_1.now)() - this.readAt <= RELOAD_INTERVAL)
            return this.candidateOrCurrentToken();
        this.candidateRefused = false;
        return this.reload().then(() => this.candidateOrCurrentToken());
    }
    accepted(sent) {
        // A batch has the token of its last call, so a refused candidate may not have been sent.
        if (sent && sent === this.candidate && !this.candidateRefused)
            this.promoteCandidateToken();
    }
    async refused(sent) {
        await this.reload();
        if (this.candidate && sent === this.candidate) {
            this.candidateRefused = true;
            this.warn(`the previous API token stays in use: the cluster refuses the new one in ${this.file}`);
        }
        else if (this.candidate && sent === this.current) {
            this.promoteCandidateToken();
        }
        return this.candidateOrCurrentToken() !== sent;
    }
    candidateOrCurrentToken() {
        return this.candidate && !this.candidateRefused ? this.candidate : this.current;
    }
    promoteCandidateToken() {
        this.current = this.candidate;
        this.candidate = undefined;
    }
    /** Concurrent calls share one read. */
    reload() {
        return (this.reading ??= this.loadCandidateFromFile().finally(() => (this.reading = undefined)));
    }
    async loadCandidateFromFile() {
        const { readFile } = await (0, platform_js_1.node)("fs/promises"), { file } = this;
        try {
            const bytes = await readFile(file);
            const encoding = bytes[0] === 0xff ? "utf-16le" : bytes[0] === 0xfe ? "utf-16be" : "utf-8"; // by the byte order mark
            const token = tokenOf(new TextDecoder(encoding).decode(bytes));
            if (token.includes(" ") && this.current && this.current !== token)
                throw new TypeError("it has a space, which tokens do not have");
            if (token)
                this.setCandidateToken(token);
            else
                this.warn(`the token's file ${file} is empty, so ${this.current ? "the previous API token stays in use" : "calls have no API token"}`);
        }
        catch (e) {
            // If the file cannot be read, for example because it is being replaced, use the previous token.
            const fault = new transport_js_1.BadFile(`the token's file ${file}`, e);
            if (this.current === undefined)
                throw fault;
            this.warn(`the previous API token stays in use: ${fault.message}`);
        }
        this.readAt = (0, platform_js_1.now)();
    }
    setCandidateToken(saved) {
        if (saved === this.candidate)
            return;
        this.current ??= saved;
        this.candidate = saved === this.current ? undefined : saved;
        this.candidateRefused = false;
    }
}
exports.TokenFile = TokenFile;
