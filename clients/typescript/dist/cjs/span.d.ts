import type { KeyRecord } from "./types.js";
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
    setStatus(status: {
        code: number;
        message: string;
    }): unknown;
    addLink?(link: {
        context: SpanContext & {
            isRemote: boolean;
        };
    }): unknown;
    end(): void;
}
/** Returns the header `traceparent` of the current span, unless the tracer fails or gives what no header can carry. */
export declare function currentTraceparent(getTraceparent?: () => string | undefined): string | undefined;
/** Collects what becomes of a call. */
export declare class CallSpan {
    private readonly span;
    private readonly namespace;
    /** The status of the key, or the code of a refusal. */
    outcome?: string;
    private key;
    private operation;
    private attempt?;
    private record?;
    constructor(span: OtelSpan, namespace: string);
    /** Notes which call this is. */
    setKeyAndOperation(key: string, operation?: string): void;
    noteClaimGranted(attempt: number): void;
    noteReplay(record: KeyRecord): void;
    /** Notes the error that ends the call, unless the outcome is known. */
    noteError(error: unknown): void;
    private outcomeOfError;
    end(threw: boolean): Promise<void>;
    /** Gives the span its name, attributes, status and link. It rejects if the tracer throws, as dd-trace does at a link. */
    private writeAttributesAndStatus;
}
/** Runs a guarded call in a span. `run` is called once, and gets no span if nothing would record it. */
export declare function traceCall<T>(namespace: string, operation: string | undefined, run: (span?: CallSpan) => Promise<T>): Promise<T>;
export {};
