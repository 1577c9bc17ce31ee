import type { Incoming } from "./message.js";
declare const BYTES: unique symbol;
/** What is used of Node's IncomingMessage. */
export interface NodeRequest {
    headers: Record<string, string | undefined>;
    body?: unknown;
    /** What an earlier guard has read. */
    [BYTES]?: Uint8Array;
    readonly socket?: {
        readonly destroyed?: boolean;
        readonly readableEnded?: boolean;
    };
    readonly complete: boolean;
    readonly destroyed: boolean;
    readonly readableEnded: boolean;
    readonly readableDidRead: boolean;
    readonly readableFlowing: boolean | null;
    readonly readableEncoding: string | null;
    readonly readableLength: number;
    read(): Uint8Array;
    unshift(bytes: Uint8Array): void;
    resume(): unknown;
    on(event: string, listener: () => void): unknown;
    off(event: string, listener: () => void): unknown;
}
/**
 * Reports whether a body that was put back can no longer reach its parser. Those of Express 5 skip
 * it as soon as the socket has ended, which is before the request is destroyed.
 */
export declare const bodyLost: (request: NodeRequest) => boolean;
export declare function bodyOf(request: NodeRequest, limit: number): Promise<Pick<Incoming, "body" | "json">>;
export {};
