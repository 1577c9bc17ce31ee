import { fromUtf8, toLatin1 } from "../bytes.js";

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

export const CORRELATION_HEADER = "X-Correlation-Id";
export const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/;
/** Headers that make some services treat a request as one with another method. */
export const METHOD_OVERRIDE_HEADERS = ["X-Http-Method-Override", "X-Http-Method", "X-Method-Override"];

const headerNameCache = new Map<string, string>(); // most requests have the same few

/** Returns the name of a header in the form Http-Header. */
export function headerName(name: string): string {
  let known = headerNameCache.get(name);
  if (known !== undefined) return known;
  known = name.toLowerCase().replace(/(^|-)[a-z]/g, (c) => c.toUpperCase());
  if (headerNameCache.size < 512 && name.length <= 64) headerNameCache.set(name, known);
  return known;
}

export function headerValues(headers: Fields, name: string): string[] {
  const values: string[] = [];
  for (const field of headers) if (field[0] === name) values.push(field[1]);
  return values;
}

export const header = (headers: Fields, name: string): string => headerValues(headers, name).join(", ");

export const without = (headers: Fields, names: string[]): Fields => headers.filter(([name]) => !names.includes(name));

const HOP_BY_HOP_HEADERS = ["Connection", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade"];

/** Returns the names of the headers that describe one connection, including those that the Connection header lists. */
export function hopByHopNames(headers: Fields): string[] {
  const listed = header(headers, "Connection");
  return listed ? [...HOP_BY_HOP_HEADERS, ...listed.split(",").map((name) => headerName(name.trim()))] : HOP_BY_HOP_HEADERS;
}

/** Reads the bytes of a header as UTF-8. Returns undefined if they are not. */
export const decodeHeaderAsUtf8 = (value: string): string | undefined => (!/[\x80-\xff]/.test(value) || /[\u0100-\uffff]/.test(value) ? value : fromUtf8(toLatin1(value)));

export const hasBody = (status: number): boolean => status >= 200 && ![204, 205, 304].includes(status);

/** Returns the Content-Length, if there is a valid one. */
export function declaredLength(headers: Fields): number | undefined {
  const text = header(headers, "Content-Length");
  return /^\d+$/.test(text) ? Number(text) : undefined;
}

/**
 * Returns the headers of a replay or refusal with those of outer middleware. Its own ones win,
 * except for CORS and the correlation id, which depend on who asks now, and for Vary and Link,
 * which add up.
 */
export function withOuter(outer: Fields, own: Fields): Fields {
  const kept = without(own, outer.map(([name]) => name).filter((name) => name.startsWith("Access-Control-") || name === CORRELATION_HEADER));
  const added = outer.filter(([name, value]) => ["Vary", "Link"].includes(name) && header(own, name) && !`, ${header(own, name)},`.includes(`, ${value},`));
  return [...added, ...without(outer, ["Content-Length", "Content-Encoding", ...kept.map(([name]) => name)]), ...kept];
}
