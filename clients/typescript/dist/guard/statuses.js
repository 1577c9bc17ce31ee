const RELEASING_STATUSES = [401, 403, 407, 425, 429];
const MAX_WARNINGS = 200; // callers choose the paths
export class HttpStatusRules {
    constructor(uncertain, warn) {
        this.uncertain = uncertain;
        this.warn = warn;
        this.warned = new Set();
    }
    /** Reports whether the user has named the status as uncertain. */
    doubts(status) {
        return this.uncertain?.includes(status) ?? false;
    }
    releases(status) {
        return RELEASING_STATUSES.includes(status);
    }
    /** Warns once for each route and status, unless the user has chosen the uncertain statuses. */
    warnOfRelease(route, status) {
        const cause = `${status} ${route}`;
        if (this.uncertain || this.warned.has(cause) || this.warned.size >= MAX_WARNINGS)
            return;
        this.warned.add(cause);
        this.warn(`${route} responded with ${status}, so the key is released and a retry runs again. If the handler can pass on a ${status} from another service `
            + `after its effect, map such errors to 502, or set uncertainStatuses: [${status}]. Otherwise set uncertainStatuses: [] to end this warning`, cause);
    }
}
