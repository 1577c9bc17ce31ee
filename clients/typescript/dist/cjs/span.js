"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.CallSpan = void 0;
exports.currentTraceparent = currentTraceparent;
exports.traceCall = traceCall;
// One span for each guarded call, if the program uses OpenTelemetry. Its attributes are those of the Go client.
// A tracer changes no result: its errors end in this file, and those of the work never pass through it.
const errors_js_1 = require("./errors.js");
const platform_js_1 = require("./platform.js");
const version_js_1 = require("./version.js");
// All copies of @opentelemetry/api 1.x find the SDK by these symbols. To use them needs no
// import, which a bundler could not resolve in a program without that package.
const OTEL_API = Symbol.for("opentelemetry.js.api.1");
const ACTIVE_SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const STATUS_ERROR = 2;
const otelGlobals = () => globalThis[OTEL_API];
function callIgnoringErrors(useTracer) {
    try {
        return useTracer();
    }
    catch {
        return undefined;
    }
}
/** Leaves out the path of "POST /orders/7001/pay": a name stands for a class of calls, and a path may have ids. */
function spanName(operation) {
    return operation ? `onced ${/^[A-Z-]+(?= )/.exec(operation)?.[0] ?? operation}` : "onced";
}
/** Returns the header `traceparent` of the current span, unless the tracer fails or gives what no header can carry. */
function currentTraceparent(getTraceparent = activeTraceparent) {
    const value = callIgnoringErrors(getTraceparent);
    return typeof value === "string" && /^[!-~]+$/.test(value) ? value : undefined;
}
/** Returns OpenTelemetry's active span in the format of the header `traceparent`. */
function activeTraceparent() {
    const span = otelGlobals()?.context?.active().getValue(ACTIVE_SPAN);
    if (!span)
        return undefined;
    const { traceId, spanId, traceFlags } = span.spanContext();
    return /[^0]/.test(traceId) ? `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}` : undefined;
}
/** Collects what becomes of a call. */
class CallSpan {
    constructor(span, namespace) {
        this.span = span;
        this.namespace = namespace;
        this.key = "";
        this.operation = "";
    }
    /** Notes which call this is. */
    setKeyAndOperation(key, operation = "") {
        this.key = key;
        this.operation = operation;
    }
    noteClaimGranted(attempt) {
        this.attempt = attempt;
    }
    noteReplay(record) {
        this.record = record;
        this.attempt = record.attempt;
        this.outcome = record.status;
    }
    /** Notes the error that ends the call, unless the outcome is known. */
    noteError(error) {
        this.outcome ??= this.outcomeOfError(error);
    }
    outcomeOfError(error) {
        if (error instanceof errors_js_1.Failed)
            return "failed";
        if (error instanceof errors_js_1.NotStarted)
            return "released";
        if (error instanceof errors_js_1.Unrecorded)
            return "unrecorded";
        if (error instanceof errors_js_1.Uncertain && error.token)
            return "uncertain";
        return error instanceof errors_js_1.OncedError ? error.code : "interrupted";
    }
    async end(threw) {
        await this.writeAttributesAndStatus(threw).catch(() => undefined);
        callIgnoringErrors(() => this.span.end());
    }
    /** Gives the span its name, attributes, status and link. It rejects if the tracer throws, as dd-trace does at a link. */
    async writeAttributesAndStatus(threw) {
        const { span, operation, record } = this, outcome = this.outcome ?? "committed";
        if (operation)
            span.updateName(spanName(operation));
        span.setAttributes({ "onced.namespace": this.namespace, "onced.operation": operation, "onced.outcome": outcome, "onced.replayed": record !== undefined });
        if (this.attempt !== undefined)
            span.setAttributes({ "onced.attempt": this.attempt });
        // Keys may identify customers' orders, and the text of an error may have a customer's name.
        if (this.key && typeof this.key === "string")
            span.setAttributes({ "onced.key_hash": (await (0, platform_js_1.sha256)(this.key)).slice(0, 16) });
        if (threw || outcome !== "committed")
            span.setStatus({ code: STATUS_ERROR, message: outcome });
        const work = /^00-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})$/.exec(String(record?.traceparent));
        if (work)
            span.addLink?.({ context: { traceId: work[1], spanId: work[2], traceFlags: parseInt(work[3], 16), isRemote: true } });
    }
}
exports.CallSpan = CallSpan;
/** Runs a guarded call in a span. `run` is called once, and gets no span if nothing would record it. */
function traceCall(namespace, operation, run) {
    let result;
    callIgnoringErrors(() => otelGlobals()?.trace?.getTracer("onced", version_js_1.version).startActiveSpan(spanName(operation), (started) => {
        result ??= runThenEndSpan(started.isRecording() ? new CallSpan(started, namespace) : undefined, run);
    }));
    return (result ??= run());
}
async function runThenEndSpan(span, run) {
    let threw = false;
    try {
        return await run(span);
    }
    catch (e) {
        threw = true;
        span?.noteError(e);
        throw e;
    }
    finally {
        await span?.end(threw);
    }
}
