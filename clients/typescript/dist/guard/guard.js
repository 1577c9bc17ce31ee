import { ms } from "../duration.js";
import { effectIdOf } from "../effectid.js";
import { Conflict, InFlight, OncedError, Refused } from "../errors.js";
import { merged, sha256 } from "../platform.js";
import { traced } from "../span.js";
import { warnings } from "../warnings.js";
import { comparedHost, digested, formerlyDigested } from "./digest.js";
import { acceptable, accepts } from "./encoding.js";
import { OVERRIDES, header, lines } from "./message.js";
import { correlationOf, isCredential } from "./correlation.js";
import { operationOf, otherOperations, redirectedTo, samePath } from "./operation.js";
import { Policies } from "./policy.js";
import { problem, tooLarge } from "./problem.js";
import { OMITTED, replay } from "./record.js";
import { checkRules, effectHeaderOf, keyHeaderOf, methodsOf, replacesKey } from "./rules.js";
import { Run, runOf } from "./run.js";
import { addressOf, identityOf, sentKeys } from "./sender.js";
import { SessionWarnings } from "./sessions.js";
import { Statuses } from "./statuses.js";
import { fieldInBody, fieldInText } from "./stray.js";
import { warnIfKeyed, warnUnguarded } from "./unguarded.js";
const DECIDED = 3000; // ms for a claim, and for recording an answer
const LEASE = "40s";
const RECORD = "Onced-Record";
/** Answers each request with a key once. */
export class Guard {
    constructor(client, rules) {
        this.client = client;
        this.rules = rules;
        this.warn = warnings(); // apart from the client's, because callers choose the paths
        this.sessionWarnings = new SessionWarnings(this.warn);
        if (!client?.cluster)
            throw new TypeError('client: the first argument is a client, such as onced("http://127.0.0.1:4747")');
        checkRules(rules);
        this.maxBody = rules.maxBody ?? 1 << 20;
        this.keyHeader = keyHeaderOf(rules);
        this.methods = methodsOf(rules);
        this.statuses = new Statuses(rules.uncertainStatuses, this.warn);
        this.cluster = client.cluster.within(DECIDED);
        this.policies = new Policies(this.cluster, rules.caller === "none" ? "none" : "function");
        if (rules.redriveFor === undefined)
            return;
        if (rules.caller === "none")
            this.cluster.warn('redriveFor with caller "none": all callers must use one account at the receiver, or an effect can happen twice');
        if (ms(rules.redriveFor) <= ms(rules.lease ?? LEASE))
            this.cluster.warn("redriveFor is not longer than the lease, so no key will be redriven");
    }
    /** Reports whether a request must go through serve. */
    guards(method, keyed) {
        return this.methods.includes(method.toUpperCase()) && (keyed || this.rules.keyRequired !== false);
    }
    /** Like guards, but it also reads method overrides, and warns if a key has no effect. */
    covers(request) {
        const { method, headers } = request, keyed = lines(headers, this.keyHeader).length > 0;
        if (this.guards(method, keyed))
            return true;
        const overrides = headers.some(([name, value]) => OVERRIDES.includes(name) && value.split(",").some((other) => this.guards(other.trim(), keyed)));
        if (overrides && keyed)
            return true;
        if (overrides)
            this.warn(`${method} ${request.path.slice(0, 200)} overrides its method, has no key, and is not guarded: add ${method} to methods`, `override ${method}`);
        warnIfKeyed(request, this.keyHeader, this.guards(method, true), this.warn);
        return false;
    }
    /** Warns of a key in the query or body of a request that has passed for lack of one. `body` is text, bytes or parsed. */
    search(request, body) {
        const remedy = `if it is the key, send it in the header ${this.keyHeader}`;
        const parameter = fieldInText(request.query), field = fieldInBody(body);
        if (parameter)
            warnUnguarded(request, `query parameter ${parameter}`, remedy, this.warn);
        if (field)
            warnUnguarded(request, `field ${field}`, remedy, this.warn);
    }
    /** Returns the answer for the refusal of a request with these headers. Any other error is thrown on. */
    refuse(error, headers = []) {
        return { answer: this.refusal(error, correlationOf(headers, this.keyHeader)) };
    }
    refusal(error, correlationId) {
        if (!(error instanceof OncedError))
            throw error;
        return problem(error, this.cluster.warn, Boolean(this.rules.probe), correlationId);
    }
    /**
     * Answers a request: with handle if it is the first, otherwise with the recorded answer. If
     * handle was called, its answer goes to the caller with the headers in `first`.
     */
    serve(request, of, handle) {
        return traced(this.cluster.nodes.namespace, undefined, (span) => this.answer(request, of, handle, span));
    }
    async answer(request, of, handle, span) {
        const outer = runOf(of);
        let run, correlationId;
        try {
            const sender = await this.senderOf(request, of);
            correlationId = correlationOf(request.headers, this.keyHeader, sender.identity);
            run = await this.admit(request, of, sender, correlationId, span);
        }
        catch (e) {
            span?.threw(e);
            const answer = this.refusal(e, correlationId ?? correlationOf(request.headers, this.keyHeader));
            if (e instanceof InFlight && e.key) {
                if (await this.heldBySender(request, e.key))
                    answer.headers.push(["Onced-Guard", header(request.headers, "Onced-Guard")]);
                if (outer && this.heldBy(outer, e.key))
                    outer.blocksInner = true;
            }
            return { answer };
        }
        if (!(run instanceof Run))
            return { answer: await acceptable(run, request.headers) };
        this.prepare(run, request.headers);
        run.attach(of);
        let answer;
        try {
            answer = await handle(run);
        }
        catch (e) {
            const outcome = await this.tracked(run.failed(e));
            if (span)
                span.outcome = outcome;
            throw e;
        }
        const first = await this.tracked(run.answered(answer));
        if (span)
            span.outcome = first.find(([name]) => name === "Onced-Outcome")?.[1];
        if (run.omitted) {
            const gets = this.rules.onOmitted === "refuse" ? '409 (onOmitted is "refuse")' : 'an empty body, or 409 with onOmitted: "refuse"';
            this.warn(`the response to ${request.method} ${request.path.slice(0, 200)} is larger than the namespace's maxResponseBytes, so a retry gets ${gets}`, "omitted");
        }
        return { first };
    }
    /** Lets Client.idle wait for an outcome whose caller may have gone. */
    tracked(work) {
        this.cluster.start(work);
        return work;
    }
    prepare({ changes, hold }, headers) {
        if (lines(headers, "Onced-Guard").length)
            changes.set("Onced-Guard", undefined);
        // Every guard can decode gzip for a retry that does not accept it.
        if (header(headers, "Accept-Encoding"))
            changes.set("Accept-Encoding", accepts(headers, "gzip") ? "gzip" : "identity");
        // Some servers read an underscore as a hyphen.
        for (const [name] of headers)
            if (name === RECORD || name === "Onced_record")
                changes.set(name, undefined);
        if (this.rules.redriveFor === undefined)
            return;
        changes.set(RECORD, hold.attempt.key);
        const effectId = effectIdOf(hold.attempt);
        if (effectId || !replacesKey(this.rules))
            changes.set(effectHeaderOf(this.rules), effectId);
    }
    /** Reports whether a gateway that forwarded the request says that it holds this record. */
    async heldBySender({ headers }, key) {
        const named = /^[\da-f]{32}\.([\da-f]{64})$/.exec(header(headers, "Onced-Guard"));
        return named !== null && named[1] === (await sha256(`${this.cluster.nodes.namespace}\n${key}`));
    }
    /** Reports whether another guard in this process holds this record for the same request. */
    heldBy(outer, key) {
        return outer?.guard !== this && outer?.hold.attempt.key === key && outer.cluster.nodes.namespace === this.cluster.nodes.namespace;
    }
    /** Returns who sent a request, and with which key. Throws refusals. */
    async senderOf(request, of) {
        const { rules } = this, { caller } = rules, readings = sentKeys(this.keyHeader, lines(request.headers, this.keyHeader));
        if (request.body.length > this.maxBody)
            throw tooLarge(this.maxBody);
        const identity = caller === "none" ? "" : await identityOf(() => caller.call(rules, of), this.cluster.warn);
        return { readings, identity };
    }
    /** Returns a Run if the handler must run, otherwise the recorded answer. Throws refusals. */
    async admit(request, of, { readings, identity }, correlationId, span) {
        const { rules } = this, keepSentKey = rules.keepSentKey ?? !isCredential(identity, request.headers, this.keyHeader);
        const call = {
            correlationId, sentKey: keepSentKey ? readings[readings.length - 1] : undefined, // as UTF-8, if it is
            operation: await operationOf(request.method, request.path),
            request: await digested(request, this.cluster.warn), formerRequest: () => formerlyDigested(request),
            ttl: rules.ttl, lease: rules.lease ?? LEASE, redriveFor: rules.redriveFor,
            idOptional: effectHeaderOf(rules) === this.keyHeader, // without an id the handler still gets the caller's key
        };
        for (let tries = 1;; tries++) {
            const policy = await this.policies.get(), { key, formerKeys, hashes, keyBornMs } = await addressOf(readings, identity, policy);
            const more = { callerEpoch: policy.epoch, formerKeys: formerKeys.length ? formerKeys : undefined, keyBornMs };
            // With shared keys, a question about this caller could settle the attempt of another.
            const probe = rules.probe && (policy.rule || !identity) ? { ...rules.probe, asked: { key: readings[0], caller: identity } } : undefined;
            const wait = this.heldBy(runOf(of), key) || (await this.heldBySender(request, key)) ? 0 : rules.wait;
            try {
                return await this.claim(request, merged(call, { key, more, probe, wait }), hashes, policy, span);
            }
            catch (e) {
                if (e.code !== "idempotency_caller_changed" || tries === 3)
                    throw e;
                this.policies.forget(policy);
            }
        }
    }
    /** Claims a key. An existing record may have another spelling of the path, or another of the hashes. */
    async claim(request, call, hashes, policy, span) {
        let { operation } = call, claimed, conflict, spellings = [];
        while (!claimed) {
            try {
                claimed = await this.cluster.claim(merged(call, { operation, more: merged(call.more ?? {}, { credentialHash: hashes[0] }) }), span);
            }
            catch (e) {
                if (e.code === "idempotency_other_credentials" && hashes.length > 1) {
                    hashes = hashes.slice(1);
                    continue;
                }
                if (!(e instanceof Conflict))
                    throw e;
                if (!conflict && e.detail.includes("operation")) {
                    spellings = await otherOperations(request, await this.cluster.get(e.key ?? call.key).then((found) => String(found.operation), () => undefined));
                }
                conflict ??= e;
                operation = spellings.shift();
                if (operation === undefined)
                    throw withHintOfHost(conflict, request);
            }
        }
        if ("hold" in claimed)
            return new Run(this, this.client.cluster, claimed.hold, policy, request);
        const { record, response } = claimed, answer = replay(record, response);
        if (!answer)
            throw new Refused("idempotency_duplicate", `the key has an outcome (${record.status}), but no response was stored to replay`, { key: record.key, record });
        const target = redirectedTo(request, answer);
        if (conflict && target !== undefined && samePath(target, request.path))
            throw conflict; // its replay would loop
        return this.rules.onOmitted === "refuse" && header(answer.headers, OMITTED) ? this.refuseOmitted(record, answer.status, call) : answer;
    }
    refuseOmitted(record, status, { correlationId = "" }) {
        const detail = `the request was already processed (${record.status}, status ${status}), but its response was too large to store; it was not run again`;
        const answer = this.refusal(new Refused("idempotency_duplicate", detail, { key: record.key, record, verdict: record.status }), correlationId);
        answer.headers.push([OMITTED, "true"]);
        return answer;
    }
}
/** Appends to the detail of a conflict that its cause may be the Host. */
function withHintOfHost(conflict, { headers }) {
    if (!conflict.detail.includes("another request") || !comparedHost(headers))
        return conflict;
    return new Conflict(conflict.code, `${conflict.detail}; the Host header is compared too, so a retry must use the same name and port`, conflict);
}
