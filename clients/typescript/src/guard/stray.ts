// Finds a key in the query or body of a request that passes unguarded for lack of one.
import { isNonArrayObject } from "../tags.js";

/** The bytes of a body that are searched. */
export const MOST_SEARCHED = 64 << 10;
const MAX_SEARCHED_VALUES = 2000; // of a parsed body

/** A name, and the start of a text or number: in JSON, in GraphQL, in a query or form, and in a multipart form. */
const KEY_LIKE_FIELD = /(?:%5B|(?<![\w%-]))([\w-]{0,32}dempoten[\w-]{0,24})(?:\\?"?\s{0,9}:\s{0,9}(?:\\?"[^"\\]|\d)|(?:\]|%5D)?=[^&]|\]?"\r\n)/i;

/** Returns the name of a field that looks like a key. The text may be the beginning of a body. */
export const findKeyLikeFieldInText = (text: string): string | undefined => (/dempoten/i.test(text) ? KEY_LIKE_FIELD.exec(text)?.[1] : undefined);

/** The same for a body as a parser has left it. */
export function findKeyLikeFieldInBody(body: unknown): string | undefined {
  const values = [body];
  for (const value of values) {
    if (value instanceof Uint8Array) return findKeyLikeFieldInText(new TextDecoder().decode(value.subarray(0, MOST_SEARCHED)));
    const inText = typeof value === "string" && findKeyLikeFieldInText(value.slice(0, MOST_SEARCHED));
    if (inText) return inText;
    if (!isNonArrayObject(value) && !Array.isArray(value)) continue;
    for (const [name, member] of Object.entries(value)) {
      const hasValue = typeof member === "number" || (typeof member === "string" && member !== "");
      if (hasValue && /^[\w-]{0,32}dempoten[\w-]{0,24}$/i.test(name)) return name;
      if (values.length < MAX_SEARCHED_VALUES) values.push(member);
    }
  }
  return undefined;
}
