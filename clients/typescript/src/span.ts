// One span for each guarded call, if the program uses OpenTelemetry. Its attributes are those of the Go client.
// A tracer changes no result: its errors end in this file, and those of the work never pass through it.
import { Failed, NotStarted, OncedError, Uncertain, Unrecorded } from "./errors.js";
import { sha256 } from "./platform.js";
import type { KeyRecord } from "./types.js";
import { version } from "./version.js";

interface SpanContext {
  traceId: string;
  spanId: string;
  traceFlags: number;
}

interface OtelSpan {
  spanContext(): SpanContext;
  isRecording(): boolean;
  updateName(name: string): unknown;
  setAttributes(attributes: Record<string, string | number | boolean>): unknown;
  setStatus(status: { code: number; message: string }): unknown;
  addLink?(link: { context: SpanContext & { isRemote: boolean } }): unknown;
  end(): void;
}

interface OtelGlobals {
  trace?: { getTracer(name: string, version: string): { startActiveSpan(name: string, run: (span: OtelSpan) => void): unknown } };
  context?: { active(): { getValue(key: symbol): unknown } };
}

// All copies of @opentelemetry/api 1.x find the SDK by these symbols. To use them needs no
// import, which a bundler could not resolve in a program without that package.
const OTEL_API = Symbol.for("opentelemetry.js.api.1");
const ACTIVE_SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const STATUS_ERROR = 2;

const otelGlobals = (): OtelGlobals | undefined => (globalThis as { [OTEL_API]?: OtelGlobals })[OTEL_API];

function callIgnoringErrors<T>(useTracer: () => T): T | undefined {
  try {
    return useTracer();
  } catch {
    return undefined;
  }
}

/** Leaves out the path of "POST /orders/7001/pay": a name stands for a class of calls, and a path may have ids. */
function spanName(operation?: string): string {
  return operation ? `onced ${/^[A-Z-]+(?= )/.exec(operation)?.[0] ?? operation}` : "onced";
}

/** Returns the header `traceparent` of the current span, unless the tracer fails or gives what no header can carry. */
export function currentTraceparent(getTraceparent: () => string | undefined = activeTraceparent): string | undefined {
  const value = callIgnoringErrors(getTraceparent);
  return typeof value === "string" && /^[!-~]+$/.test(value) ? value : undefined;
}

/** Returns OpenTelemetry's active span in the format of the header `traceparent`. */
function activeTraceparent(): string | undefined {
  const span = otelGlobals()?.context?.active().getValue(ACTIVE_SPAN) as OtelSpan | undefined;
  if (!span) return undefined;
  const { traceId, spanId, traceFlags } = span.spanContext();
  return /[^0]/.test(traceId) ? `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}` : undefined;
}

/** Collects what becomes of a call. */
export class CallSpan {
  /** The status of the key, or the code of a refusal. */
  outcome?: string;
  private key = "";
  private operation = "";
  private attempt?: number;
  private record?: KeyRecord;

  constructor(private readonly span: OtelSpan, private readonly namespace: string) {}

  /** Notes which call this is. */
  setKeyAndOperation(key: string, operation = ""): void {
    this.key = key;
    this.operation = operation;
  }

  noteClaimGranted(attempt: number): void {
    this.attempt = attempt;
  }

  noteReplay(record: KeyRecord): void {
    this.record = record;
    this.attempt = record.attempt;
    this.outcome = record.status;
  }

  /** Notes the error that ends the call, unless the outcome is known. */
  noteError(error: unknown): void {
    this.outcome ??= this.outcomeOfError(error);
  }

  private outcomeOfError(error: unknown): string {
    if (error instanceof Failed) return "failed";
    if (error instanceof NotStarted) return "released";
    if (error instanceof Unrecorded) return "unrecorded";
    if (error instanceof Uncertain && error.token) return "uncertain";
    return error instanceof OncedError ? error.code : "interrupted";
  }

  async end(threw: boolean): Promise<void> {
    await this.writeAttributesAndStatus(threw).catch(() => undefined);
    callIgnoringErrors(() => this.span.end());
  }

  /** Gives the span its name, attributes, status and link. It rejects if the tracer throws, as dd-trace does at a link. */
  private async writeAttributesAndStatus(threw: boolean): Promise<void> {
    const { span, operation, record } = this, outcome = this.outcome ?? "committed";
    if (operation) span.updateName(spanName(operation));
    span.setAttributes({ "onced.namespace": this.namespace, "onced.operation": operation, "onced.outcome": outcome, "onced.replayed": record !== undefined });
    if (this.attempt !== undefined) span.setAttributes({ "onced.attempt": this.attempt });
    // Keys may identify customers' orders, and the text of an error may have a customer's name.
    if (this.key && typeof this.key === "string") span.setAttributes({ "onced.key_hash": (await sha256(this.key)).slice(0, 16) });
    if (threw || outcome !== "committed") span.setStatus({ code: STATUS_ERROR, message: outcome });
    const work = /^00-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})$/.exec(String(record?.traceparent));
    if (work) span.addLink?.({ context: { traceId: work[1], spanId: work[2], traceFlags: parseInt(work[3], 16), isRemote: true } });
  }
}

/** Runs a guarded call in a span. `run` is called once, and gets no span if nothing would record it. */
export function traceCall<T>(namespace: string, operation: string | undefined, run: (span?: CallSpan) => Promise<T>): Promise<T> {
  let result: Promise<T> | undefined;
  callIgnoringErrors(() => otelGlobals()?.trace?.getTracer("onced", version).startActiveSpan(spanName(operation), (started) => {
    result ??= runThenEndSpan(started.isRecording() ? new CallSpan(started, namespace) : undefined, run);
  }));
  return (result ??= run());
}

async function runThenEndSpan<T>(span: CallSpan | undefined, run: (span?: CallSpan) => Promise<T>): Promise<T> {
  let threw = false;
  try {
    return await run(span);
  } catch (e) {
    threw = true;
    span?.noteError(e);
    throw e;
  } finally {
    await span?.end(threw);
  }
}
