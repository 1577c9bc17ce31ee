"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Nodes = exports.Unreadable = exports.Unanswered = void 0;
const connections_js_1 = require("./connections.js");
const discovery_js_1 = require("./discovery.js");
const endpoints_js_1 = require("./endpoints.js");
const errors_js_1 = require("./errors.js");
const jsontext_js_1 = require("./jsontext.js");
const leader_js_1 = require("./leader.js");
const platform_js_1 = require("./platform.js");
const protocol_js_1 = require("./protocol.js");
const transport_js_1 = require("./transport.js");
const SHORTEST_TRY = 250; // ms; a try gets at least this, unless the call has less left
const CONNECT_TIMEOUT = 1000; // ms, if there is another node to try; it doubles with each round
const FIRST_PAUSE = 50, LONGEST_PAUSE = 2000; // ms; pauses between rounds over all nodes are random, up to these limits
const CHECK_PATIENCE = 250; // ms that a call waits for a discovered address to respond, before its next round
const LONGEST_PARKED = 20_000; // ms that one call may wait at a node, so that a node that disappears is noticed
const ASK_TIMEOUT = 1000; // ms that an endpoint has to say whether it leads
const UNDECIDED = ["idempotency_unavailable", "overloaded", "internal", "wrong_cluster"];
const NEVER_SENT = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "EHOSTUNREACH", "ENETUNREACH", "UND_ERR_CONNECT_TIMEOUT", "EMFILE", "ConnectionRefused"];
const UNTRUSTED = [
    "UNABLE_TO_VERIFY_LEAF_SIGNATURE", "UNABLE_TO_GET_ISSUER_CERT_LOCALLY", "SELF_SIGNED_CERT_IN_CHAIN", "DEPTH_ZERO_SELF_SIGNED_CERT",
    "CERT_SIGNATURE_FAILURE", "CERT_HAS_EXPIRED", "CERT_NOT_YET_VALID", "ERR_TLS_CERT_ALTNAME_INVALID",
];
/** What is known of the tries of one attempt's reserve that may still be applied. */
class Unanswered {
    constructor() {
        this.any = false;
        /** The latest of their deadlines, in milliseconds of the cluster's time. */
        this.deadline = -Infinity;
        /** One had no deadline. */
        this.undated = false;
    }
    add(notAfter) {
        this.any = true;
        if (notAfter)
            this.deadline = Math.max(this.deadline, Date.parse(notAfter));
        else
            this.undated = true;
    }
    outlived(request) {
        this.underWay = Promise.allSettled([this.underWay, request]).then(() => undefined);
    }
}
exports.Unanswered = Unanswered;
/** The answer did not come from a node. */
class Unreadable extends Error {
}
exports.Unreadable = Unreadable;
/** What the failed tries of a call have shown. */
class Failures {
    constructor() {
        /** When each node that was tried may be asked again. */
        this.later = new Map();
        /** The nodes of this round. */
        this.tried = new Set();
        this.rounds = 0;
        this.strange = 0;
        /** A node may have applied the call. */
        this.unknown = false;
        /** `last` names a wrong file or certificate, which explains more than a later timeout. */
        this.misconfigured = false;
    }
    error() {
        // Another cluster at an endpoint says more than the silence of the rest.
        const error = this.wrongCluster ?? this.last ?? (0, errors_js_1.refused)("idempotency_unavailable", "no node decided in time");
        error.applied = this.unknown ? "unknown" : "no";
        return error;
    }
}
/** Calls a cluster through any of its nodes. */
class Nodes {
    constructor(settings) {
        this.settings = settings;
        this.connections = new Map();
        const { endpoints, namespace, token, transport, lineage, discovery } = settings;
        const open = token && endpoints.find(endpoints_js_1.exposes);
        if (open)
            throw new TypeError(`the token is not sent to ${open}, where everybody on the way could read it: use https, or no token`);
        [this.namespace, this.given, this.first] = [namespace, endpoints, endpoints[0]];
        this.protocol = new protocol_js_1.Protocol(transport, encodeURIComponent(namespace), lineage); // a node says what is wrong with a name
        this.leader = new leader_js_1.Leader(this.given, (node) => this.health(node).catch(() => ({ leads: false, took: ASK_TIMEOUT })));
        this.discovery = new discovery_js_1.Discovery(endpoints, discovery, Boolean(token), (node, path, limit) => this.ask(node, path, limit), (members) => {
            this.leader.listed(members);
            if (!this.discovery.all.includes(this.first))
                this.first = endpoints[0];
        });
    }
    /** Of the cluster. It rises with each restore. */
    get generation() {
        return this.protocol.generation;
    }
    /**
     * Tries one node after another until one decides, and returns what accept returns for its
     * answer. Each try has the same attemptId or token, so a lost answer does no harm. Throws
     * `Refused` if nothing was done, or if that is not known (`applied`).
     */
    async call(request, accept) {
        const { signal } = request, { first } = this, began = (0, platform_js_1.now)();
        const writes = request.method !== "GET", leader = writes ? this.leader.endpoint : undefined;
        let node = leader ?? first, failures;
        while (node && !signal?.aborted) {
            let message;
            try {
                const token = this.settings.token && (await this.settings.token.get());
                message = this.tryOf(request, token, failures?.rounds ?? 0);
                const response = await this.connectionsTo(node).exchange(message), { status, head } = response;
                if (status >= 200 && status < 300) {
                    if (response.body === undefined)
                        throw new Unreadable("the response is not JSON");
                    const result = accept(response);
                    this.settings.token?.accepted?.(token);
                    this.decided(node, head, writes, leader);
                    this.discovery.refresh(node, head.members);
                    return result;
                }
                const problem = problemOf(node, response);
                if (!UNDECIDED.includes(problem.code)) {
                    this.decided(node, head, writes, leader);
                    if (status === 409)
                        this.discovery.refresh(node, head.members);
                    if (problem.code !== "unauthorized" || !(await this.settings.token?.refused?.(token)))
                        throw problem;
                }
                if (!head.node)
                    this.leader.shun(node);
                failures ??= new Failures();
                failures.last = problem;
                failures.unknown ||= problem.applied !== "no" && !["wrong_cluster", "unauthorized"].includes(problem.code);
                failures.later.set(node, message.notAfter && head.time > message.notAfter ? 0 : (0, platform_js_1.now)() + problem.retryAfter);
            }
            catch (e) {
                if (e instanceof errors_js_1.Refused)
                    throw e;
                if (e instanceof Unreadable)
                    request.unanswered?.add(message?.notAfter); // noResponse may end the call
                this.noResponse(node, e, (failures ??= new Failures()), signal);
            }
            if (message && failures.unknown)
                request.unanswered?.add(message.notAfter);
            // A caller who leaves says nothing about the node, unless its time ran out while the node was silent.
            if (signal?.aborted && (message?.parked || signal.reason?.name !== "TimeoutError"))
                break;
            this.leader.drop(node);
            if (this.first === node)
                this.first = this.discovery.usable(node, began).find((other) => other !== node) ?? this.given[0];
            failures.tried.add(node);
            node = await this.next(request, failures, first, began);
        }
        throw (failures ?? new Failures()).error();
    }
    /** Waits for the requests about the nodes that are under way. */
    async idle() {
        await this.discovery.idle();
        await this.leader.searching;
    }
    tryOf({ op, method = "POST", body, version, deadline, waitUntil = 0, signal, oneRound, unanswered }, token, rounds) {
        const at = (0, platform_js_1.now)(), left = deadline - at, several = this.discovery.all.length > 1;
        const parked = Math.trunc(Math.max(0, Math.min(waitUntil - at, LONGEST_PARKED, left - Math.min(1000, left / 4))));
        let limit = Math.min(this.settings.tryTimeout, left - parked);
        if (several)
            limit = Math.min(limit, Math.max((left - parked) / 2, SHORTEST_TRY));
        return {
            op, method, body: body && (0, jsontext_js_1.bodyText)(body), token, version, parked, limit: Math.max(limit, 1), deadline, signal, background: oneRound, watcher: unanswered,
            notAfter: op === "reserve" || op === "cancel" ? this.protocol.clusterTime(deadline) : undefined,
            traceparent: op === "reserve" ? this.settings.traceparent?.() : undefined,
            connectTimeout: several ? CONNECT_TIMEOUT * 2 ** Math.min(rounds, 5) : undefined,
        };
    }
    /** Notes a try that got no response from a node of this cluster. Throws if no endpoint is a node. */
    noResponse(node, error, failures, signal) {
        if (!signal?.aborted) {
            this.leader.shun(node);
            this.discovery.failed(node);
        }
        failures.later.set(node, 0);
        if (error instanceof protocol_js_1.WrongCluster) {
            failures.wrongCluster = (0, errors_js_1.refused)("wrong_cluster", error.message);
            return;
        }
        const { code } = (error.cause ?? error);
        const untrusted = UNTRUSTED.includes(code ?? "") && `its certificate is not accepted (${code}): check it, and caFile or ONCED_CA_FILE`;
        const setting = error instanceof transport_js_1.BadFile ? error.message : untrusted;
        failures.unknown ||= !(error instanceof transport_js_1.NotSent || untrusted || NEVER_SENT.includes(code ?? ""));
        if (error instanceof Unreadable && ++failures.strange >= this.discovery.all.length) {
            throw (0, errors_js_1.refused)("idempotency_unavailable", `no endpoint is a node of onced, check the endpoints: ${error.message}`, { applied: "unknown", cause: error });
        }
        if (failures.misconfigured && !setting)
            return;
        failures.misconfigured = Boolean(setting);
        const aborted = signal?.aborted ? "the call was aborted" : "no response in time";
        const why = setting || (error.name === "AbortError" ? aborted : code ?? error.message);
        failures.last = (0, errors_js_1.refused)("idempotency_unavailable", `no node decided in time; ${node}: ${why}`, { cause: error });
    }
    /** Returns the node for the next try, after a pause if the round is over, or undefined if the call ends. */
    async next({ deadline, signal, oneRound }, failures, first, began) {
        const { later, tried } = failures, failed = (0, platform_js_1.now)();
        const usable = () => this.discovery.usable(first, began);
        const untried = () => usable().find((node) => !tried.has(node) && (later.get(node) ?? 0) <= (0, platform_js_1.now)());
        const checks = untried() || signal?.aborted ? undefined : this.discovery.checkOthers(began);
        if (checks)
            await (0, platform_js_1.sleep)(Math.min(CHECK_PATIENCE, deadline - failed), signal, checks);
        if (untried())
            return untried();
        const soonest = usable().reduce((best, node) => ((later.get(node) ?? 0) < (later.get(best) ?? 0) ? node : best));
        const resume = Math.max(failed, later.get(soonest) ?? 0) + Math.random() * Math.min(FIRST_PAUSE * 2 ** failures.rounds++, LONGEST_PAUSE);
        if (oneRound || Math.max(resume, (0, platform_js_1.now)()) >= deadline)
            return undefined;
        await (0, platform_js_1.sleep)(resume - (0, platform_js_1.now)(), signal);
        tried.clear();
        return usable().find((node) => !later.has(node)) ?? soonest;
    }
    connectionsTo(node) {
        let connections = this.connections.get(node);
        if (!connections) {
            connections = new connections_js_1.Connections((message, timeout) => this.protocol.send(node, message, timeout), this.settings.maxConnections, this.settings.batches);
            this.connections.set(node, connections);
        }
        return connections;
    }
    /** Keeps to a node that has decided a call, and looks for the leader if it is another. */
    decided(node, { node: name, leader }, writes, followed) {
        if (node !== followed)
            this.first = node;
        this.discovery.responded(node);
        if (name)
            this.leader.heard(node, name);
        if (!writes || !name || name === leader)
            return;
        this.leader.drop(node);
        // Only the list of members tells a node from a balancer, so wait for it.
        if (leader && this.discovery.asked && node === this.first)
            this.leader.follow(node, leader);
    }
    async health(node) {
        const { status, head, sent } = await this.ask(node, "/healthz", ASK_TIMEOUT);
        if (head.node)
            this.leader.heard(node, head.node);
        return { leads: status === 200 && head.node !== "" && head.node === head.leader, took: (0, platform_js_1.now)() - sent };
    }
    async ask(node, path, limit) {
        const token = await this.settings.token?.get();
        return this.connectionsTo(node).exchange({ op: path, method: "GET", token, parked: 0, limit, deadline: (0, platform_js_1.now)() + limit, background: true });
    }
}
exports.Nodes = Nodes;
/** Reads an answer that is not a 2xx. */
function problemOf(node, { status, head, body, text }) {
    const told = body, after = head.header("Retry-After") ?? "";
    let retryAfter = /^\d+$/.test(after) ? 1000 * Number(after) : Math.max(0, Date.parse(after) - Date.now()) || 0;
    if (told?.code && told.status === status) {
        retryAfter = told.retryAfterMs || retryAfter;
        return (0, errors_js_1.refused)(told.code, told.detail ?? told.title, { applied: told.applied, retryAfter, record: told.record, key: told.key, verdict: told.verdict });
    }
    if (status === 400 && text().includes("speaks HTTPS"))
        throw new Unreadable(`${node} expects TLS: use https://`);
    const strange = `${node} answered ${status} (${head.header("Content-Type")}), and the response is not from an onced node`;
    const code = { 413: "request_too_large", 401: "unauthorized", 403: "forbidden" }[status];
    if (code)
        return (0, errors_js_1.refused)(code, strange, { cause: new Unreadable(strange) });
    if (status < 500 && status !== 429)
        throw new Unreadable(strange);
    return (0, errors_js_1.refused)("idempotency_unavailable", strange, { applied: "unknown", retryAfter });
}
