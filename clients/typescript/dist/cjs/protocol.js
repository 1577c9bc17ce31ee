"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Protocol = exports.WrongCluster = void 0;
// The headers of a call and of its response, and what a client learns from them about its cluster.
const platform_js_1 = require("./platform.js");
const rawjson_js_1 = require("./rawjson.js");
const version_js_1 = require("./version.js");
/** The response came from a node of another cluster. */
class WrongCluster extends Error {
}
exports.WrongCluster = WrongCluster;
/** Exchanges messages with the nodes of one cluster, and rejects the responses of any other. */
class Protocol {
    /** Without `configuredLineage` the first lineage that a node names is kept. "any" accepts all. */
    constructor(transport, namespace, configuredLineage) {
        this.transport = transport;
        this.namespace = namespace;
        this.configuredLineage = configuredLineage;
        /** It rises with each restore. */
        this.generation = 0;
        this.lastFormattedTime = { at: 0, text: "" };
        if (configuredLineage !== undefined && !/^[\w.-]{1,64}$/.test(configuredLineage)) {
            throw new TypeError(`lineage: ${JSON.stringify(configuredLineage)} is not valid: use the lineage that "onced status" shows, or "any"`);
        }
        if (configuredLineage !== "any")
            this.lineage = configuredLineage;
    }
    /** Returns a moment of the monotonic clock in the cluster's time, if that is known. */
    clusterTime(moment) {
        if (!this.clusterTimeSample)
            return undefined;
        const at = Math.trunc(this.clusterTimeSample.clusterMs + moment - this.clusterTimeSample.sent + 1);
        if (at !== this.lastFormattedTime.at)
            this.lastFormattedTime = { at, text: new Date(at).toISOString() };
        return this.lastFormattedTime.text;
    }
    /** Sends a message that the node must decide within `timeout` milliseconds. */
    send(base, message, timeout) {
        const { op, method, body, connectTimeout, parked } = message, sent = (0, platform_js_1.now)();
        const path = op.startsWith("/") ? op : `/v1/namespaces/${this.namespace}${op && "/"}${op}`;
        const { response, connecting, stop } = this.transport({ base, path, method, body, connectTimeout, headers: this.buildRequestHeaders(message, timeout) });
        return { response: response.then((got) => this.checkAndParseResponse(base, got, sent, parked > 0)), connecting, stop };
    }
    buildRequestHeaders({ body, token, notAfter, traceparent, version: expected }, timeout) {
        const headers = {
            Accept: "application/json",
            // A little less than the timeout of the try, so that the node's own "no decision" arrives.
            "Onced-Timeout": `${Math.max(1, Math.trunc(timeout - Math.min(timeout / 10, 500)))}ms`,
        };
        if (!platform_js_1.inBrowser) { // a page would need CORS to allow them
            headers["User-Agent"] = `onced-typescript/${version_js_1.version}`;
            headers["Onced-Digest-Version"] = "2";
        }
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
    checkAndParseResponse(base, { status, header, text }, sent, parked) {
        this.throwIfOtherClusterLineage(base, header("Onced-Lineage"));
        const head = { node: header("Onced-Node") ?? "", leader: header("Onced-Leader") ?? "", members: header("Onced-Members") ?? "", time: header("Onced-Time") ?? "", header };
        if (head.node)
            this.adoptGenerationOrThrowIfStale(base, Number(header("Onced-Generation") ?? 0));
        const clusterMs = Date.parse(head.time);
        // If the call waited at the node, its log time is from long after the sending.
        if (clusterMs && (!parked || !this.clusterTimeSample
            || this.clusterTimeSample.clusterMs + (0, platform_js_1.now)() - this.clusterTimeSample.sent < clusterMs))
            this.clusterTimeSample = { clusterMs, sent };
        return { status, head, body: tryParseJson(text), text: () => text, sent };
    }
    /** A response without the header comes from a proxy, or from a node that is starting. */
    throwIfOtherClusterLineage(base, reported) {
        if (!reported || this.configuredLineage === "any" || (this.lineage ??= reported) === reported)
            return;
        const remedy = this.configuredLineage ? "correct the option lineage or ONCED_LINEAGE" : "restart this program";
        throw new WrongCluster(`${base} belongs to another cluster (its lineage is ${reported}, this client expects ${this.lineage}): ` +
            `check the endpoints, or ${remedy} if the cluster was replaced on purpose`);
    }
    adoptGenerationOrThrowIfStale(base, reported) {
        if (reported < this.generation) {
            throw new Error(`${base} was left behind when the cluster was restored (generation ${reported}, the cluster is at ${this.generation}): ` +
                "its responses are discarded; stop it, and remove it from the endpoints");
        }
        this.generation = reported;
    }
}
exports.Protocol = Protocol;
function tryParseJson(text) {
    try {
        return (0, rawjson_js_1.parseWithoutRounding)(text) ?? {};
    }
    catch {
        return undefined;
    }
}
