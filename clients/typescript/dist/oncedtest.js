/**
 * A cluster in memory, for unit tests of programs that use onced:
 *
 *     import { Cluster } from "onced/oncedtest";
 *
 *     const cluster = new Cluster();
 *     const shop = new Shop(cluster.client());
 *     await shop.pay(order);
 *     cluster.advance("25h"); // the receipt is no longer replayed
 *     await shop.pay(order); // it is refused for ever, unless it is a Cluster({ keepForever: false })
 *
 * It follows the rules of a namespace with the default policy (docs/reference/semantics.md), without a
 * network, and creates each namespace on its first use. Only the test moves its clock. It supports
 * the calls that clients make, including probes and redrives, but refuses `cancel`. It warns of
 * other policies, and of results that a real cluster would redact.
 */
import { digest } from "./canonical.js";
import { ms } from "./duration.js";
import { onced } from "./index.js";
import { Namespace, Refusal } from "./memory/namespace.js";
import { warnings } from "./warnings.js";
const LINEAGE = "dev"; // of every cluster in memory
const STATUS = {
    idempotency_key_missing: 400, idempotency_key_invalid: 400, idempotency_token_missing: 400, invalid_request: 400,
    idempotency_not_found: 404, route_not_found: 404, idempotency_key_expired: 410, idempotency_key_conflict: 422,
    idempotency_other_credentials: 422, idempotency_unavailable: 503,
};
/** A cluster in memory. */
export class Cluster {
    constructor({ keepForever = true, ...others } = {}) {
        /** Set it to make the cluster answer every call as if it had no quorum. */
        this.down = false;
        this.clock = { now: Date.now(), lastToken: 0 };
        this.namespaces = new Map();
        this.warn = warnings();
        this.transport = (url, init) => this.fetch(url, init);
        for (const name of Object.keys(others))
            this.warn(`a cluster in memory ignores the option ${name}: its only option is keepForever`);
        this.keeping = typeof keepForever === "boolean" ? keepForever : [keepForever].flat();
        this.namespace("default");
    }
    /** Returns a client of the cluster. */
    client(options = {}) {
        return onced("http://127.0.0.1", {
            ...options, namespace: options.namespace ?? "default", discovery: options.discovery ?? false, lineage: options.lineage ?? LINEAGE, batch: false, fetch: this.transport,
        });
    }
    /**
     * Moves the cluster's clock forward, so that leases and outcomes expire, and retentions end.
     * Clients use the real clock, and keep renewing the leases of work in progress.
     */
    advance(by) {
        this.clock.now += Math.max(0, ms(by));
        for (const namespace of this.namespaces.values())
            namespace.sweep();
    }
    /**
     * Returns pending, uncertain, committed, failed, expired or released, or undefined for a key
     * that was never used or is forgotten. Without a namespace, it looks in all.
     */
    status(key, namespace) {
        if (typeof namespace === "string")
            return this.namespaces.get(namespace)?.status(key);
        const found = [...this.namespaces.values()].filter((each) => each.status(key));
        if (found.length > 1)
            this.warn(`the namespaces ${found.map(({ name }) => name).join(", ")} have the same key, and status() shows the first: pass it a namespace`);
        return found[0]?.status(key);
    }
    /** Answers a call. It replaces fetch. */
    async fetch(url, init) {
        const [status, told] = (init.headers?.["Onced-Lineage"] ?? LINEAGE) === LINEAGE
            ? await this.answer(init.method, new URL(url).pathname, JSON.parse(init.body ?? "{}"), Number(init.headers?.["Onced-Digest-Version"] ?? 0))
            : [421, { status: 421, code: "wrong_cluster", title: "Wrong cluster", applied: "no" }];
        const headers = { "Onced-Node": "oncedtest", "Onced-Lineage": LINEAGE, "Onced-Time": new Date(this.clock.now).toISOString() };
        return { status, headers: { get: (name) => headers[name] ?? null }, text: async () => JSON.stringify(told) };
    }
    /** Answers one call of the API. */
    async answer(_method, path, body, digestVersion = 0) {
        const [, , , namespace, op, key] = path.split("?")[0].split("/");
        const request = op === "reserve" ? body.requestHash ?? (await digest(body.request)) : "";
        try {
            if (this.down)
                throw new Refusal("idempotency_unavailable", { applied: "no" });
            return this.namespace(namespace).answer(op, key, body, request, digestVersion);
        }
        catch (e) {
            if (!(e instanceof Refusal))
                throw e;
            const status = STATUS[e.code] ?? 409;
            return [status, { status, code: e.code, title: e.code, ...e.members }];
        }
    }
    namespace(name) {
        const keeps = typeof this.keeping === "boolean" ? this.keeping : this.keeping.includes(name);
        const namespace = this.namespaces.get(name) ?? new Namespace(name, this.clock, keeps, this.warn);
        this.namespaces.set(name, namespace);
        return namespace;
    }
}
