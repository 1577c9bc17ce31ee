"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.HttpStatusRules = exports.bareRefusalReason = exports.isReplayedByReceiver = exports.refusesCaller = void 0;
const bearertoken_js_1 = require("./bearertoken.js");
const message_js_1 = require("./message.js");
/** The header by which a service shows that a refusal is its own. */
const SIGN_HEADERS = { 401: "WWW-Authenticate", 403: "WWW-Authenticate", 407: "Proxy-Authenticate", 425: "Retry-After", 429: "Retry-After" };
const MAX_WARNINGS = 200; // callers choose the paths
/** Such a request may have come from anybody, so it must not bind the key. */
const refusesCaller = (status) => status === 401 || status === 403 || status === 407;
exports.refusesCaller = refusesCaller;
/** Reports whether the service has sent the response from its own record. */
const isReplayedByReceiver = (headers) => (0, message_js_1.headerValues)(headers, "Idempotent-Replayed").some((value) => value.toLowerCase() === "true");
exports.isReplayedByReceiver = isReplayedByReceiver;
/** All guards word it alike, and their probes recognise it. */
const bareRefusalReason = (status) => `the service responded with ${status} without ${SIGN_HEADERS[status]}. `
    + `To release such keys, send that header, or set releaseStatuses: [${status}]. That line runs the work twice if a ${status} can follow an effect`;
exports.bareRefusalReason = bareRefusalReason;
class HttpStatusRules {
    constructor(rules, warn) {
        this.rules = rules;
        this.warn = warn;
        this.warned = new Set();
    }
    /** Reports whether the user has named the status as uncertain. */
    doubts(status) {
        return this.rules.uncertainStatuses?.includes(status) ?? false;
    }
    /** Reports whether the status frees the key, unless the response is a bare refusal. */
    mayRelease(status) {
        return status in SIGN_HEADERS || this.isSetToRelease(status);
    }
    isSetToRelease(status) {
        return this.rules.releaseStatuses?.includes(status) ?? false;
    }
    /** Reports whether a response refuses a request, and nothing shows that the service itself did so. `outer` was set before the handler, and shows nothing. */
    isBareRefusal(request, { status, headers }, outer, arrivedAt) {
        if (!(status in SIGN_HEADERS) || this.isSetToRelease(status))
            return false;
        if ((0, exports.isReplayedByReceiver)(headers))
            return true; // its signs are about an earlier request
        const partsIn = (fields) => (0, message_js_1.headerValues)(fields, (0, message_js_1.headerName)(SIGN_HEADERS[status])).flatMap((line) => line.split(",")).map((part) => part.trim());
        const setBefore = partsIn(outer);
        if (partsIn(headers).some((part) => part && !setBefore.includes(part)))
            return false;
        return !(status === 401 && (0, bearertoken_js_1.hasExpiredJwt)(request.headers, arrivedAt));
    }
    /** Warns once for each route and status. */
    warnOfBareRefusal(route, status) {
        const cause = `${status} ${route}`;
        if (this.warned.has(cause) || this.warned.size >= MAX_WARNINGS)
            return;
        this.warned.add(cause);
        this.warn(`a key of ${route} is uncertain: ${(0, exports.bareRefusalReason)(status)}`, cause);
    }
}
exports.HttpStatusRules = HttpStatusRules;
