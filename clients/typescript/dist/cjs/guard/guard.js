"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Guard = void 0;
const duration_js_1 = require("../duration.js");
const errors_js_1 = require("../errors.js");
const platform_js_1 = require("../platform.js");
const probe_js_1 = require("../probe.js");
const responselimit_js_1 = require("../responselimit.js");
const span_js_1 = require("../span.js");
const warnings_js_1 = require("../warnings.js");
const digest_js_1 = require("./digest.js");
const encoding_js_1 = require("./encoding.js");
const message_js_1 = require("./message.js");
const methodfield_js_1 = require("./methodfield.js");
const correlation_js_1 = require("./correlation.js");
const operation_js_1 = require("./operation.js");
const policy_js_1 = require("./policy.js");
const problem_js_1 = require("./problem.js");
const record_js_1 = require("./record.js");
const rules_js_1 = require("./rules.js");
const run_js_1 = require("./run.js");
const sender_js_1 = require("./sender.js");
const sessions_js_1 = require("./sessions.js");
const statuses_js_1 = require("./statuses.js");
const stray_js_1 = require("./stray.js");
const unguarded_js_1 = require("./unguarded.js");
const DECISION_TIMEOUT = 3000; // ms for a claim, and for recording a response
const DEFAULT_LEASE = "40s";
const RECORD_HEADER = "Onced-Record";
/** Answers each request with a key once. */
class Guard {
    constructor(client, rules) {
        this.client = client;
        this.rules = rules;
        this.warn = (0, warnings_js_1.warnings)(); // apart from the client's, because callers choose the paths
        this.warnOfJsonPost = (0, unguarded_js_1.newJsonPostWarner)(this.warn);
        this.sessionWarnings = new sessions_js_1.CookieAndCredentialWarner(this.warn);
        if (!client?.cluster)
            throw new TypeError('client: the first argument is a client, such as onced("http://127.0.0.1:4747")');
        (0, rules_js_1.validateGuardOptions)(rules);
        this.maxBody = rules.maxBody ?? 1 << 20;
        this.keyHeader = (0, rules_js_1.keyHeaderName)(rules);
        this.methods = (0, rules_js_1.guardedMethods)(rules);
        this.statuses = new statuses_js_1.HttpStatusRules(rules, this.warn);
        this.cluster = client.cluster.within(DECISION_TIMEOUT);
        this.policyCache = new policy_js_1.PolicyCache(this.cluster, rules.caller === "none" ? "none" : "function");
        if (rules.redriveFor === undefined)
            return;
        if (rules.caller === "none")
            this.cluster.warn('redriveFor with caller "none": all callers must use one account at the receiver, or an effect can happen twice');
        if ((0, duration_js_1.ms)(rules.redriveFor) <= (0, duration_js_1.ms)(rules.lease ?? DEFAULT_LEASE))
            this.cluster.warn("redriveFor is not longer than the lease, so no key will be redriven");
    }
    /** Reports whether a request must go through serve. */
    guards(method, keyed) {
        return this.methods.includes(method.toUpperCase()) && (keyed || this.rules.keyRequired !== false);
    }
    /** Like guards, but it also reads method overrides, and warns if a key has no effect. */
    covers(request) {
        const { method, headers } = request, keyed = (0, message_js_1.headerValues)(headers, this.keyHeader).length > 0;
        if (this.guards(method, keyed))
            return true;
        const overrides = headers.some(([name, value]) => message_js_1.METHOD_OVERRIDE_HEADERS.includes(name) && value.split(",").some((other) => this.guards(other.trim(), keyed)));
        if ((overrides && keyed) || this.guardedMethodAmongOverrides(request))
            return true; // serve refuses the latter
        if (overrides)
            this.warn(`${method} ${request.path.slice(0, 200)} overrides its method, has no key, and is not guarded: add ${method} to methods`, `override ${method}`);
        (0, unguarded_js_1.warnIfUnguardedHasKey)(request, this.keyHeader, this.guards(method, true), this.warn);
        return false;
    }
    /** Returns a guarded method that an unguarded one names among several overrides. Services do not agree on which of them counts. */
    guardedMethodAmongOverrides({ method, headers }) {
        if (this.guards(method, true))
            return undefined;
        const lists = message_js_1.METHOD_OVERRIDE_HEADERS.map((name) => (0, message_js_1.header)(headers, name).toUpperCase().split(","));
        return lists.filter((values) => values.length > 1).flat().map((value) => value.trim()).find((value) => value && this.guards(value, true));
    }
    /** Returns a check for a request that is not covered, if _method could make a guarded one of it and no outer guard has claimed it. */
    methodFieldCheck({ method, path, headers }, of, route) {
        if (method.toUpperCase() !== "POST" || this.methods.includes("POST") || (0, run_js_1.runOfRequest)(of))
            return undefined;
        return new methodfield_js_1.MethodFieldCheck(this.methods, (0, message_js_1.header)(headers, "Content-Type"), this.warn, () => this.warnOfJsonPost((route?.() ?? (0, operation_js_1.routeOf)(path)).slice(0, 200)));
    }
    /** Warns of a key in the query or body of a request that has passed for lack of one. `body` is text, bytes or parsed. */
    search(request, body) {
        const remedy = `if it is the key, send it in the header ${this.keyHeader}`;
        const parameter = (0, stray_js_1.findKeyLikeFieldInText)(request.query), field = (0, stray_js_1.findKeyLikeFieldInBody)(body);
        if (parameter)
            (0, unguarded_js_1.warnOfIgnoredIdempotencyKey)(request, `query parameter ${parameter}`, remedy, this.warn);
        if (field)
            (0, unguarded_js_1.warnOfIgnoredIdempotencyKey)(request, `field ${field}`, remedy, this.warn);
    }
    /** Returns the response for the refusal of a request with these headers. Any other error is thrown on. */
    refuse(error, headers = []) {
        return { answer: this.refusalResponse(error, (0, correlation_js_1.readOrCreateCorrelationId)(headers, this.keyHeader)) };
    }
    refusalResponse(error, correlationId) {
        if (!(error instanceof errors_js_1.OncedError))
            throw error;
        return (0, problem_js_1.problemResponse)(error, this.cluster.warn, Boolean(this.rules.probe), correlationId);
    }
    /**
     * Answers a request: with handle if it is the first, otherwise with the recorded response. If
     * handle was called, its response goes to the caller with the headers in `first`.
     */
    serve(request, of, handle) {
        return (0, span_js_1.traceCall)(this.cluster.nodes.namespace, undefined, (span) => this.claimRunAndRespond(request, of, handle, span));
    }
    async claimRunAndRespond(request, of, handle, span) {
        const outer = (0, run_js_1.runOfRequest)(of), { arrivedAt = Date.now() } = request;
        let run, correlationId;
        try {
            this.refuseSeveralOverrides(request);
            const sender = await this.readKeyAndCaller(request, of);
            correlationId = (0, correlation_js_1.readOrCreateCorrelationId)(request.headers, this.keyHeader, sender.identity);
            run = await this.claimOrReplay(request, of, sender, correlationId, span);
        }
        catch (e) {
            span?.noteError(e);
            const answer = this.refusalResponse(e, correlationId ?? (0, correlation_js_1.readOrCreateCorrelationId)(request.headers, this.keyHeader));
            if (e instanceof errors_js_1.InFlight && e.key) {
                if (await this.isKeyHeldByGateway(request, e.key))
                    answer.headers.push(["Onced-Guard", (0, message_js_1.header)(request.headers, "Onced-Guard")]);
                if (outer && this.isKeyHeldByOuterGuard(outer, e.key))
                    outer.blocksInner = true;
            }
            return { answer };
        }
        if (!(run instanceof run_js_1.Run))
            return { answer: await (0, encoding_js_1.decompressUnlessAccepted)(run, request.headers) };
        this.setHandlerRequestHeaders(run, request.headers);
        run.arrivedAt = arrivedAt;
        run.attach(of);
        let answer;
        try {
            answer = await handle(run);
        }
        catch (e) {
            const outcome = await this.registerAsBackgroundWork(run.failed(e));
            if (span)
                span.outcome = outcome;
            throw e;
        }
        const first = await this.registerAsBackgroundWork(run.answered(answer));
        if (span)
            span.outcome = first.find(([name]) => name === "Onced-Outcome")?.[1];
        if (run.omitted) {
            const gets = this.rules.onOmitted === "replay" ? 'an empty body (onOmitted is "replay")' : "409";
            this.warn(`the response to ${request.method} ${request.path.slice(0, 200)} is larger than ${responselimit_js_1.RESPONSE_LIMIT_HINT}, so a retry gets ${gets}`, "omitted");
        }
        return { first };
    }
    /** Lets Client.idle wait for an outcome whose caller may have gone. */
    registerAsBackgroundWork(work) {
        this.cluster.start(work);
        return work;
    }
    setHandlerRequestHeaders({ changes, hold }, headers) {
        if ((0, message_js_1.headerValues)(headers, "Onced-Guard").length)
            changes.set("Onced-Guard", undefined);
        // Every guard can decode gzip for a retry that does not accept it.
        if ((0, message_js_1.header)(headers, "Accept-Encoding"))
            changes.set("Accept-Encoding", (0, encoding_js_1.acceptsEncoding)(headers, "gzip") ? "gzip" : "identity");
        // Some servers read an underscore as a hyphen.
        for (const [name] of headers)
            if (name === RECORD_HEADER || name === "Onced_record")
                changes.set(name, undefined);
        if (this.rules.redriveFor === undefined)
            return;
        changes.set(RECORD_HEADER, hold.attempt.key);
        changes.set((0, rules_js_1.effectIdHeaderName)(this.rules), hold.attempt.effectId);
    }
    /** Reports whether a gateway that forwarded the request says that it holds this record. */
    async isKeyHeldByGateway({ headers }, key) {
        const named = /^[\da-f]{32}\.([\da-f]{64})$/.exec((0, message_js_1.header)(headers, "Onced-Guard"));
        return named !== null && named[1] === (await (0, platform_js_1.sha256)(`${this.cluster.nodes.namespace}\n${key}`));
    }
    /** Reports whether another guard in this process holds this record for the same request. */
    isKeyHeldByOuterGuard(outer, key) {
        return outer?.guard !== this && outer?.hold.attempt.key === key && outer.cluster.nodes.namespace === this.cluster.nodes.namespace;
    }
    refuseSeveralOverrides(request) {
        const named = this.guardedMethodAmongOverrides(request), method = request.method.toUpperCase();
        if (!named)
            return;
        if (method === "POST")
            this.warn("a POST is refused, because a header names a guarded method: add POST to methods");
        throw new errors_js_1.Refused("invalid_request", `a header would make a guarded method of an unguarded ${method}: send the request as ${named}`);
    }
    /** Returns who sent a request, and with which key. Throws refusals. */
    async readKeyAndCaller(request, of) {
        const { rules } = this, { caller } = rules, keyDecodings = (0, sender_js_1.keyHeaderAsLatin1AndUtf8)(this.keyHeader, (0, message_js_1.headerValues)(request.headers, this.keyHeader));
        if (request.body.length > this.maxBody)
            throw (0, problem_js_1.tooLarge)(this.maxBody);
        const identity = caller === "none" ? "" : await (0, sender_js_1.requireCallerIdentity)(() => caller.call(rules, of), this.cluster.warn);
        return { keyDecodings, identity };
    }
    /** Returns a Run if the handler must run, otherwise the recorded response. Throws refusals. */
    async claimOrReplay(request, of, { keyDecodings, identity }, correlationId, span) {
        const { rules } = this, keepSentKey = rules.keepSentKey ?? !(0, correlation_js_1.identityLooksLikeCredential)(identity, request.headers, this.keyHeader);
        const call = {
            correlationId, sentKey: keepSentKey ? keyDecodings[keyDecodings.length - 1] : undefined, // as UTF-8, if it is
            operation: await (0, operation_js_1.httpOperationName)(request.method, request.path),
            request: await (0, digest_js_1.requestDigestInput)(request, this.cluster.warn), formerRequest: () => (0, digest_js_1.legacyRequestDigestInput)(request),
            ttl: rules.ttl, lease: rules.lease ?? DEFAULT_LEASE, redriveFor: rules.redriveFor,
        };
        let respelled, probed = false;
        for (let policyChanges = 0;;) {
            const policy = await this.policyCache.get(), spellings = respelled ? [respelled] : keyDecodings;
            const { key, formerKeys, hashes, uuidSpellings, keyBornMs } = await (0, sender_js_1.deriveKeysAndCredentialHashes)(spellings, identity, policy);
            const more = { callerEpoch: policy.epoch, formerKeys: formerKeys.length ? formerKeys : undefined, keyBornMs };
            // With shared keys, a question about this caller could settle the attempt of another.
            const probe = rules.probe && (policy.callerRule || !identity) ? { ...rules.probe, asked: { key: spellings[0], caller: identity } } : undefined;
            const wait = rules.wait && (await this.isAnyKeyHeldOutside(request, of, [key, ...formerKeys])) ? 0 : rules.wait;
            const claim = { ...call, key, more, probe, wait, sentKey: call.sentKey && (respelled ?? call.sentKey) };
            try {
                const run = await this.claimTryingPathAndHashVariants(request, claim, hashes, policy, span);
                // Probes and receivers know the work by one spelling.
                const spelling = run instanceof run_js_1.Run && (uuidSpellings.get(run.hold.attempt.key) ?? respelled);
                if (spelling)
                    run.changes.set(this.keyHeader, spelling);
                return run;
            }
            catch (e) {
                const mayBeUncertain = (e instanceof errors_js_1.Uncertain && !e.token) || e instanceof errors_js_1.Conflict; // a conflict hides the status
                if (mayBeUncertain && !respelled && uuidSpellings.has(e.key ?? "")) {
                    respelled = uuidSpellings.get(e.key ?? ""); // a probe must ask about the spelling that the handler got, and a redrive needs its hash
                }
                else if (e instanceof errors_js_1.Conflict && !probed && (await this.probeUnbindingDoubt(claim, e))) {
                    probed = true;
                }
                else if (e.code === "idempotency_caller_changed" && ++policyChanges < 3) {
                    this.policyCache.invalidate(policy);
                }
                else {
                    throw e;
                }
            }
        }
    }
    async isAnyKeyHeldOutside(request, of, keys) {
        for (const key of keys)
            if (this.isKeyHeldByOuterGuard((0, run_js_1.runOfRequest)(of), key) || (await this.isKeyHeldByGateway(request, key)))
                return true;
        return false;
    }
    /** Reports whether the probe has settled a key that another request, which was refused, keeps uncertain. Its sender may never retry. */
    async probeUnbindingDoubt({ key, probe }, conflict) {
        if (!probe || conflict.key !== key)
            return false;
        const record = await this.cluster.get(key).catch(() => undefined);
        return Boolean(record?.unbound && (await (0, probe_js_1.untilKnown)(this.cluster, { key }, probe, conflict)));
    }
    /** Claims a key. An existing record may have another spelling of the path, or another of the hashes. */
    async claimTryingPathAndHashVariants(request, call, hashes, policy, span) {
        let { operation } = call, claimed, conflict, spellings = [];
        while (!claimed) {
            try {
                claimed = await this.cluster.claim({ ...call, operation, more: { ...call.more, credentialHash: await hashes[0]() } }, span);
            }
            catch (e) {
                if (e.code === "idempotency_other_credentials" && hashes.length > 1) {
                    hashes = hashes.slice(1);
                    continue;
                }
                if (!(e instanceof errors_js_1.Conflict))
                    throw e;
                if (!conflict && e.detail.includes("operation")) {
                    spellings = await (0, operation_js_1.operationsForPathSpellings)(request, await this.cluster.get(e.key ?? call.key).then((found) => String(found.operation), () => undefined));
                }
                conflict ??= e;
                operation = spellings.shift();
                if (operation === undefined)
                    throw addHostHintToConflict(conflict, request);
            }
        }
        if ("hold" in claimed)
            return new run_js_1.Run(this, this.client.cluster, claimed.hold, policy, request);
        const { record, response } = claimed, answer = (0, record_js_1.buildReplayResponse)(record, response);
        if (!answer)
            return this.refuseIncompleteReplay(record, "its response was not stored", call);
        const target = (0, operation_js_1.redirectTargetPath)(request, answer);
        if (conflict && target !== undefined && (0, operation_js_1.isEquivalentPath)(target, request.path))
            throw conflict; // its replay would loop
        const loss = this.rules.onOmitted === "replay" ? undefined : (0, record_js_1.describeLoss)(record, answer);
        return loss ? this.refuseIncompleteReplay(record, loss, call, answer.status) : answer;
    }
    refuseIncompleteReplay(record, loss, { correlationId = "" }, status) {
        const detail = `the request was already processed (${record.status}${status ? `, status ${status}` : ""}), but ${loss}; it was not run again`;
        const answer = this.refusalResponse(new errors_js_1.Refused("idempotency_duplicate", detail, { key: record.key, record, verdict: record.status }), correlationId);
        answer.headers.push([record_js_1.OMITTED_HEADER, "true"]);
        return answer;
    }
}
exports.Guard = Guard;
/** Appends to the detail of a conflict that its cause may be the Host. */
function addHostHintToConflict(conflict, { headers }) {
    if (!conflict.detail.includes("another request") || !(0, digest_js_1.hostForDigest)(headers))
        return conflict;
    return new errors_js_1.Conflict(conflict.code, `${conflict.detail}; the Host header is compared too, so a retry must use the same name and port`, conflict);
}
