import { UNRECORDED_HEADERS } from "./record.js";
const MAX_WARNINGS = 20; // of each kind: callers choose the paths, and a handler may echo their headers
const SESSION_HEADER = /auth|token|session|secret|password|jwt/i;
/** Its methods take the headers of a response that is recorded. They never log a value. */
export class CookieAndCredentialWarner {
    constructor(warn) {
        this.warn = warn;
        this.warnedRoutes = new Set();
        this.warnedHeaders = new Set();
    }
    /** `outer` has the headers that outer middleware has set before the handler, and sets on a replay too. */
    warnOfCookies(route, headers, outer) {
        const isSetByOuterMiddleware = (cookie) => outer.some(([, value]) => value === cookie);
        if (!headers.some(([name, value]) => (name === "Set-Cookie" || name === "Set-Cookie2") && !isSetByOuterMiddleware(value)))
            return;
        this.warnOnce(this.warnedRoutes, route(), `${route()} sets a cookie, which is never recorded, so a replay lacks it. `
            + "Do not guard a route that opens a session, such as a login or a guest's first item in the cart");
    }
    warnOfSessionHeaders(route, headers) {
        for (const [name] of headers) {
            if (!SESSION_HEADER.test(name) || UNRECORDED_HEADERS.includes(name))
                continue;
            const shown = name.slice(0, 100);
            this.warnOnce(this.warnedHeaders, shown, `the response header ${shown} of ${route()} looks like a session and is recorded, `
                + "so whoever may read stored responses can use it. If it is a secret, do not guard this route");
        }
    }
    warnOnce(warned, cause, message) {
        if (warned.has(cause) || warned.size === MAX_WARNINGS)
            return;
        warned.add(cause);
        this.warn(message + (warned.size === MAX_WARNINGS ? ". Further ones are not reported" : ""));
    }
}
