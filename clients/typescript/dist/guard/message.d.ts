/** Header lines. A value has one character for each byte. */
export type Fields = [name: string, value: string][];
/** A request, independent of the framework. */
export interface Incoming {
    method: string;
    path: string;
    query: string;
    /** The host in URLs that the framework builds, if that may differ from the Host header. */
    host?: string;
    headers: Fields;
    body: Uint8Array;
    /** The body as JSON, if it has already been parsed. */
    json?: unknown;
    /** Date.now() before the body was read. Default: when it is served. */
    arrivedAt?: number;
}
/** A complete response. */
export interface Outgoing {
    status: number;
    headers: Fields;
    body: Uint8Array;
    /** The names of the headers that are sent after the body, where the framework can. */
    trailers?: string[];
}
export declare const CORRELATION_HEADER = "X-Correlation-Id";
export declare const HEADER_NAME: RegExp;
/** Headers that make some services treat a request as one with another method. */
export declare const METHOD_OVERRIDE_HEADERS: string[];
/** Returns the name of a header in the form Http-Header. */
export declare function headerName(name: string): string;
export declare function headerValues(headers: Fields, name: string): string[];
export declare const header: (headers: Fields, name: string) => string;
export declare const without: (headers: Fields, names: string[]) => Fields;
/** Returns the names of the headers that describe one connection, including those that the Connection header lists. */
export declare function hopByHopNames(headers: Fields): string[];
/** Reads the bytes of a header as UTF-8. Returns undefined if they are not. */
export declare const decodeHeaderAsUtf8: (value: string) => string | undefined;
export declare const hasBody: (status: number) => boolean;
/** Returns the Content-Length, if there is a valid one. */
export declare function declaredLength(headers: Fields): number | undefined;
/**
 * Returns the headers of a replay or refusal with those of outer middleware. Its own ones win,
 * except for CORS and the correlation id, which depend on who asks now, and for Vary and Link,
 * which add up.
 */
export declare function withOuter(outer: Fields, own: Fields): Fields;
