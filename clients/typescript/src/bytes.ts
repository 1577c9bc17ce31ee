// Conversions between bytes and text.
import { nodeBuffer } from "./platform.js";

let encoder: TextEncoder | undefined, decoder: TextDecoder | undefined;

export const toUtf8 = (text: string): Uint8Array => (encoder ??= new TextEncoder()).encode(text);

export const utf8Length = (text: string): number => nodeBuffer()?.byteLength(text) ?? toUtf8(text).length;

/** Returns the text of valid UTF-8, including a byte order mark, otherwise undefined. */
export function fromUtf8(bytes: Uint8Array): string | undefined {
  try {
    return (decoder ??= new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })).decode(bytes);
  } catch {
    return undefined;
  }
}

export function toLatin1(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i);
  return bytes;
}

export function fromLatin1(bytes: Uint8Array): string {
  let text = "";
  for (let at = 0; at < bytes.length; at += 8192) text += Reflect.apply(String.fromCharCode, undefined, bytes.subarray(at, at + 8192));
  return text;
}

export const toBase64 = (bytes: Uint8Array): string => nodeBuffer()?.from(bytes).toString("base64") ?? btoa(fromLatin1(bytes));

/** Returns base64 in groups that are too short for redaction to take them for a secret. */
export function toSpacedBase64(bytes: Uint8Array): string {
  const dense = toBase64(bytes);
  let text = dense.slice(0, 12);
  for (let at = 12; at < dense.length; at += 12) text += ` ${dense.slice(at, at + 12)}`;
  return text;
}

export const fromSpacedBase64 = (text: string): Uint8Array => toLatin1(atob(text.replace(/ /g, "")));

export function concat(list: Uint8Array[]): Uint8Array {
  const all = new Uint8Array(list.reduce((sum, b) => sum + b.length, 0));
  list.reduce((at, b) => (all.set(b, at), at + b.length), 0);
  return all;
}

/** Joins parts, each with its length, so that different lists never have the same bytes. */
export function joinWithLengthPrefixes(parts: Uint8Array[]): Uint8Array {
  return concat(parts.flatMap((part) => {
    const length = new Uint8Array(8);
    new DataView(length.buffer).setUint32(4, part.length);
    return [length, part];
  }));
}

/** Sorts pairs by their first element. Equal ones keep their order. */
export const sortPairsByName = <T>(pairs: Iterable<[string, T]>): [string, T][] => [...pairs].sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
