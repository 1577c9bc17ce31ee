"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Protocol = exports.WrongCluster = void 0;
// The headers of a call and of its response, and what a client learns from them about its cluster.
const platform_js_1 = require("./platform.js");
const version_js_1 = require("./version.js");
/** The response came from a node of another cluster. */
class WrongCluster extends Error {
}
exports.WrongCluster = WrongCluster;
/** Exchanges messages with the nodes of one cluster, and rejects the responses of any other. */
class Protocol {
    /** Without `configured` the first lineage that a node names is kept. "any" accepts all. */
    constructor(transport, namespace, configured) {
        this.transport = transport;
        this.namespace = namespace;
        this.configured = configured;
        /** It rises with each restore. */
        this.generation = 0;
        this.formatted = { at: 0, text: "" };
        if (configured !== undefined && !/^[\w.-]{1,64}$/.test(configured)) {
            throw new TypeError(`lineage: ${JSON.stringify(configured)} is not valid: use the lineage that "onced status" shows, or "any"`);
        }
        if (configured !== "any")
            this.lineage = configured;
    }
    /** Returns a moment of the monotonic clock in the cluster's time, if that is known. */
    clusterTime(moment) {
        if (!this.time)
            return undefined;
        const at = Math.trunc(this.time.told + moment - this.time.sent + 1);
        if (at !== this.formatted.at)
            this.formatted = { at, text: new Date(at).toISOString() };
        return this.formatted.text;
    }
    /** Sends a message that the node must decide within `timeout` milliseconds. */
    send(base, message, timeout) {
        const { op, method, body, connectTimeout, parked } = message, sent = (0, platform_js_1.now)();
        const path = op.startsWith("/") ? op : `/v1/namespaces/${this.namespace}${op && "/"}${op}`;
        const { response, connecting, stop } = this.transport({ base, path, method, body, connectTimeout, headers: this.headers(message, timeout) });
        return { response: response.then((got) => this.read(base, got, sent, parked > 0)), connecting, stop };
    }
    headers({ body, token, notAfter, traceparent, version: expected }, timeout) {
        const headers = {
            Accept: "application/json",
            // A little less than the timeout of the try, so that the node's own "no decision" arrives.
            "Onced-Timeout": `${Math.max(1, Math.trunc(timeout - Math.min(timeout / 10, 500)))}ms`,
        };
        if (!platform_js_1.inBrowser)
            headers["User-Agent"] = `onced-typescript/${version_js_1.version}`; // a page would need CORS to allow it
        if (this.lineage)
            headers["Onced-Lineage"] = this.lineage;
        if (notAfter)
            headers["Onced-Deadline"] = notAfter;
        if (traceparent)
            headers.traceparent = traceparent;
        if (body)
            headers["Content-Type"] = "application/json";
        if (expected !== undefined)
            headers["If-Match"] = `"${expected}"`;
        if (token)
            headers.Authorization = `Bearer ${token}`;
        return headers;
    }
    read(base, { status, header, text }, sent, parked) {
        this.checkLineage(base, header("Onced-Lineage"));
        const head = { node: header("Onced-Node") ?? "", leader: header("Onced-Leader") ?? "", members: header("Onced-Members") ?? "", time: header("Onced-Time") ?? "", header };
        if (head.node)
            this.checkGeneration(base, Number(header("Onced-Generation") ?? 0));
        const told = Date.parse(head.time);
        // If the call waited at the node, its log time is from long after the sending.
        if (told && (!parked || !this.time || this.time.told + (0, platform_js_1.now)() - this.time.sent < told))
            this.time = { told, sent };
        return { status, head, body: parse(text), text: () => text, sent };
    }
    /** A response without the header comes from a proxy, from version 0.1.0, or from a node that is starting. */
    checkLineage(base, told) {
        if (!told || this.configured === "any" || (this.lineage ??= told) === told)
            return;
        const remedy = this.configured ? "correct the option lineage or ONCED_LINEAGE" : "restart this program";
        throw new WrongCluster(`${base} belongs to another cluster (its lineage is ${told}, this client expects ${this.lineage}): ` +
            `check the endpoints, or ${remedy} if the cluster was replaced on purpose`);
    }
    checkGeneration(base, told) {
        if (told < this.generation) {
            throw new Error(`${base} was left behind when the cluster was restored (generation ${told}, the cluster is at ${this.generation}): ` +
                "its responses are discarded; stop it, and remove it from the endpoints");
        }
        this.generation = told;
    }
}
exports.Protocol = Protocol;
function parse(text) {
    try {
        return JSON.parse(text) ?? {};
    }
    catch {
        return undefined;
    }
}
