import { hasExpiredJwt } from "./bearertoken.js";
import { headerName, headerValues } from "./message.js";
/** The header by which a service shows that a refusal is its own. */
const SIGN_HEADERS = { 401: "WWW-Authenticate", 403: "WWW-Authenticate", 407: "Proxy-Authenticate", 425: "Retry-After", 429: "Retry-After" };
const MAX_WARNINGS = 200; // callers choose the paths
/** Such a request may have come from anybody, so it must not bind the key. */
export const refusesCaller = (status) => status === 401 || status === 403 || status === 407;
/** Reports whether the service has sent the response from its own record. */
export const isReplayedByReceiver = (headers) => headerValues(headers, "Idempotent-Replayed").some((value) => value.toLowerCase() === "true");
/** All guards word it alike, and their probes recognise it. */
export const bareRefusalReason = (status) => `the service responded with ${status} without ${SIGN_HEADERS[status]}. `
    + `To release such keys, send that header, or set releaseStatuses: [${status}]. That line runs the work twice if a ${status} can follow an effect`;
export class HttpStatusRules {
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
        if (isReplayedByReceiver(headers))
            return true; // its signs are about an earlier request
        const partsIn = (fields) => headerValues(fields, headerName(SIGN_HEADERS[status])).flatMap((line) => line.split(",")).map((part) => part.trim());
        const setBefore = partsIn(outer);
        if (partsIn(headers).some((part) => part && !setBefore.includes(part)))
            return false;
        return !(status === 401 && hasExpiredJwt(request.headers, arrivedAt));
    }
    /** Warns once for each route and status. */
    warnOfBareRefusal(route, status) {
        const cause = `${status} ${route}`;
        if (this.warned.has(cause) || this.warned.size >= MAX_WARNINGS)
            return;
        this.warned.add(cause);
        this.warn(`a key of ${route} is uncertain: ${bareRefusalReason(status)}`, cause);
    }
}
