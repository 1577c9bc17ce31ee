// One span for each guarded call, if the program uses OpenTelemetry. Its attributes are those of the Go client.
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

interface Registered {
  trace?: { getTracer(name: string, version: string): { startActiveSpan<T>(name: string, run: (span: OtelSpan) => T): T } };
  context?: { active(): { getValue(key: symbol): unknown } };
}

// All copies of @opentelemetry/api 1.x find the SDK by these symbols. To use them needs no
// import, which a bundler could not resolve in a program without that package.
const API = Symbol.for("opentelemetry.js.api.1");
const ACTIVE_SPAN = Symbol.for("OpenTelemetry Context Key SPAN");
const ERROR = 2;

const registered = (): Registered | undefined => (globalThis as { [API]?: Registered })[API];

/** Returns the active span in the format of the header `traceparent`. */
export function activeTraceparent(): string | undefined {
  const span = registered()?.context?.active().getValue(ACTIVE_SPAN) as OtelSpan | undefined;
  if (!span) return undefined;
  const { traceId, spanId, traceFlags } = span.spanContext();
  return /[^0]/.test(traceId) ? `00-${traceId}-${spanId}-${traceFlags.toString(16).padStart(2, "0")}` : undefined;
}

/** Collects what becomes of a call. */
export class Span {
  /** The status of the key, or the code of a refusal. */
  outcome?: string;
  private key = "";
  private operation = "";
  private attempt?: number;
  private record?: KeyRecord;

  constructor(private readonly span: OtelSpan, private readonly namespace: string) {}

  /** Notes which call this is. */
  calls(key: string, operation = ""): void {
    this.key = key;
    this.operation = operation;
  }

  granted(attempt: number): void {
    this.attempt = attempt;
  }

  replays(record: KeyRecord): void {
    this.record = record;
    this.attempt = record.attempt;
    this.outcome = record.status;
  }

  /** Notes the error that ends the call, unless the outcome is known. */
  threw(error: unknown): void {
    this.outcome ??= this.outcomeOf(error);
  }

  private outcomeOf(error: unknown): string {
    if (error instanceof Failed) return "failed";
    if (error instanceof NotStarted) return "released";
    if (error instanceof Unrecorded) return "unrecorded";
    if (error instanceof Uncertain && error.token) return "uncertain";
    return error instanceof OncedError ? error.code : "interrupted";
  }

  async end(threw: boolean): Promise<void> {
    const { span, operation, record } = this, outcome = this.outcome ?? "committed";
    if (operation) span.updateName(`onced ${operation}`);
    span.setAttributes({ "onced.namespace": this.namespace, "onced.operation": operation, "onced.outcome": outcome, "onced.replayed": record !== undefined });
    if (this.attempt !== undefined) span.setAttributes({ "onced.attempt": this.attempt });
    // Keys may identify customers' orders, and the text of an error may have a customer's name.
    if (this.key && typeof this.key === "string") span.setAttributes({ "onced.key_hash": (await sha256(this.key)).slice(0, 16) });
    if (threw || outcome !== "committed") span.setStatus({ code: ERROR, message: outcome });
    const work = /^00-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})$/.exec(String(record?.traceparent));
    if (work) span.addLink?.({ context: { traceId: work[1], spanId: work[2], traceFlags: parseInt(work[3], 16), isRemote: true } });
    span.end();
  }
}

/** Runs a guarded call in a span. `run` gets none if nothing would record it. */
export function traced<T>(namespace: string, operation: string | undefined, run: (span?: Span) => Promise<T>): Promise<T> {
  const tracer = registered()?.trace?.getTracer("onced", version);
  if (!tracer) return run();
  return tracer.startActiveSpan(operation ? `onced ${operation}` : "onced", async (started) => {
    if (!started.isRecording()) return run();
    const span = new Span(started, namespace);
    let threw = false;
    try {
      return await run(span);
    } catch (e) {
      threw = true;
      span.threw(e);
      throw e;
    } finally {
      await span.end(threw);
    }
  });
}
