import type { Warn } from "../warnings.js";
import type { Fields } from "./message.js";
/** Its methods take the headers of a response that is recorded. They never log a value. */
export declare class CookieAndCredentialWarner {
    private readonly warn;
    private readonly warnedRoutes;
    private readonly warnedHeaders;
    constructor(warn: Warn);
    /** `outer` has the headers that outer middleware has set before the handler, and sets on a replay too. */
    warnOfCookies(route: () => string, headers: Fields, outer: Fields): void;
    warnOfSessionHeaders(route: () => string, headers: Fields): void;
    private warnOnce;
}
