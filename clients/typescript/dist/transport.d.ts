import { Fetch } from "./platform.js";
export interface HttpRequest {
    /** The endpoint, which may have a path of its own. */
    base: string;
    path: string;
    method: string;
    headers: Record<string, string>;
    body?: string;
    /** Milliseconds for the lookup, the connect and the TLS handshake. Fetch cannot limit them. */
    connectTimeout?: number;
}
export interface HttpResponse {
    status: number;
    header(name: string): string | null | undefined;
    text: string;
}
/** A request in flight. It is stopped without an AbortSignal, which costs more than the rest of a call. */
export interface InFlightRequest<T> {
    response: Promise<T>;
    /** Set if it may have to open a connection. It is resolved when that has succeeded or failed, which can be after `stop`. */
    connecting?: Promise<void>;
    stop(): void;
}
export type Transport = (request: HttpRequest) => InFlightRequest<HttpResponse>;
/** No byte of the request was sent. */
export declare class NotSent extends Error {
}
/** The lookup, the connect and the TLS handshake took longer than `limit` milliseconds. */
export declare class ConnectTimeout extends NotSent {
    readonly limit: number;
    constructor(limit: number);
}
/** A file of the client's settings cannot be used. */
export declare class BadFile extends NotSent {
    constructor(what: string, cause: unknown);
}
export declare const newAbortError: () => Error;
/**
 * Calls onTimeout when a connect has used up its time, unless the returned function is called first. The time is counted in
 * steps, and a step that comes late counts once: a blocked event loop must not make a healthy node look unreachable.
 */
export declare function startConnectTimeout(timeout: number, onTimeout: (why: Error) => void): () => void;
export declare const joinChunksAsUtf8Text: (parts: Uint8Array[]) => string;
/** Returns for how many more milliseconds a stopped request may be connecting, which keeps the process alive. */
export declare const msUntilAbortedConnectsEnd: () => number;
export declare const fetchTransport: (fetch: Fetch) => Transport;
interface Dispatcher {
    dispatch(request: object, handler: object): unknown;
}
/** Returns what the global fetch sends through, if that is Node's own and nobody has replaced it. */
export declare function undiciGlobalDispatcher(): Dispatcher | undefined;
/** Reports whether the global fetch sends even requests for this machine to the proxy in HTTP_PROXY. */
export declare function fetchObeysProxyEnvVars(): boolean;
/** Sends as Node's fetch would, without the cost of its Request, Response and streams. */
export declare function sendThroughDispatcher(dispatcher: Dispatcher, { base, path, method, headers, body, connectTimeout }: HttpRequest): InFlightRequest<HttpResponse>;
export {};
