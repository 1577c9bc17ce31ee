"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.Span = void 0;
exports.activeTraceparent = activeTraceparent;
exports.traced = traced;
// One span for each guarded call, if the program uses OpenTelemetry. Its attributes are those of the Go client.
const errors_js_1 = require("./errors.js");
const platform_js_1 = require("./platform.js");
const version_js_1 = require("./version.js");
// All copies of @opentelemetry/api 1.x find the SDK by these symbols. To use them needs no
// import, which a bundler could not resolve in a program without that package.
const API = Symbol.for("opentelemetry.js.api.1");
const ACTIVE_SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const ERROR = 2;
const registered = () => globalThis[API];
/** Returns the active span in the format of the header `traceparent`. */
function activeTraceparent() {
    const span = registered()?.context?.active().getValue(ACTIVE_SPAN);
    if (!span)
        return undefined;
    const { traceId, spanId, traceFlags } = span.spanContext();
    return /[^0]/.test(traceId) ? `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}` : undefined;
}
/** Collects what becomes of a call. */
class Span {
    constructor(span, namespace) {
        this.span = span;
        this.namespace = namespace;
        this.key = "";
        this.operation = "";
    }
    /** Notes which call this is. */
    calls(key, operation = "") {
        this.key = key;
        this.operation = operation;
    }
    granted(attempt) {
        this.attempt = attempt;
    }
    replays(record) {
        this.record = record;
        this.attempt = record.attempt;
        this.outcome = record.status;
    }
    /** Notes the error that ends the call, unless the outcome is known. */
    threw(error) {
        this.outcome ??= this.outcomeOf(error);
    }
    outcomeOf(error) {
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
        const { span, operation, record } = this, outcome = this.outcome ?? "committed";
        if (operation)
            span.updateName(`onced ${operation}`);
        span.setAttributes({ "onced.namespace": this.namespace, "onced.operation": operation, "onced.outcome": outcome, "onced.replayed": record !== undefined });
        if (this.attempt !== undefined)
            span.setAttributes({ "onced.attempt": this.attempt });
        // Keys may identify customers' orders, and the text of an error may have a customer's name.
        if (this.key && typeof this.key === "string")
            span.setAttributes({ "onced.key_hash": (await (0, platform_js_1.sha256)(this.key)).slice(0, 16) });
        if (threw || outcome !== "committed")
            span.setStatus({ code: ERROR, message: outcome });
        const work = /^00-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})$/.exec(String(record?.traceparent));
        if (work)
            span.addLink?.({ context: { traceId: work[1], spanId: work[2], traceFlags: parseInt(work[3], 16), isRemote: true } });
        span.end();
    }
}
exports.Span = Span;
/** Runs a guarded call in a span. `run` gets none if nothing would record it. */
function traced(namespace, operation, run) {
    const tracer = registered()?.trace?.getTracer("onced", version_js_1.version);
    if (!tracer)
        return run();
    return tracer.startActiveSpan(operation ? `onced ${operation}` : "onced", async (started) => {
        if (!started.isRecording())
            return run();
        const span = new Span(started, namespace);
        let threw = false;
        try {
            return await run(span);
        }
        catch (e) {
            threw = true;
            span.threw(e);
            throw e;
        }
        finally {
            await span.end(threw);
        }
    });
}
