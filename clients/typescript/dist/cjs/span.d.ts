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
/** Returns the active span in the format of the header `traceparent`. */
export declare function activeTraceparent(): string | undefined;
/** Collects what becomes of a call. */
export declare class Span {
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
    calls(key: string, operation?: string): void;
    granted(attempt: number): void;
    replays(record: KeyRecord): void;
    /** Notes the error that ends the call, unless the outcome is known. */
    threw(error: unknown): void;
    private outcomeOf;
    end(threw: boolean): Promise<void>;
}
/** Runs a guarded call in a span. `run` gets none if nothing would record it. */
export declare function traced<T>(namespace: string, operation: string | undefined, run: (span?: Span) => Promise<T>): Promise<T>;
export {};
