import { concat, joinWithLengthPrefixes, toUtf8 } from "./bytes.js";
import { refused } from "./errors.js";
import { sha256 } from "./platform.js";

/** The keys that the API takes. */
export const VALID_KEY = /^[A-Za-z0-9._:-]{8,256}$/;
export const UNPRINTABLE = /[\p{C}\p{Zl}\p{Zp}]/u;
/** What an object without a toString of its own leaves in a text. */
export const DEFAULT_OBJECT_STRING = /\[object [^[\]]+\]/;
/** What a missing id leaves in a key. Real ids can end in the words after `undefined`, as `0007_not_null` does, so those must stand more alone. */
const MISSING_ID = /^\s*:|:\s*$|(^|[:./_-])undefined([:/]|$)|(^|:)((?!no[tn]\b|no[tn]_|is_)[a-z]+[_-])?(null|NaN|Invalid Date)(:|$)/;
export const INVALID_KEY_HINT = "await keyOf(text) makes a key of any printable text";

/**
 * Returns the key of the record if the client's own key is not valid in the API, or belongs to
 * one of several callers.
 */
export async function storedKey(sent: string, caller = ""): Promise<string> {
  if (!caller && VALID_KEY.test(sent) && !/^(sent|caller|trade):/.test(sent)) return sent;
  return (caller ? "caller:" : "sent:") + (await sha256(concat([toUtf8("onced stored key 1\n"), joinWithLengthPrefixes((caller ? [sent, caller] : [sent]).map(toUtf8))])));
}

const invalidKey = (text: string, fault: string): Error => refused("idempotency_key_invalid", `the key ${JSON.stringify(text.slice(0, 100))} has ${fault}`);

/** Refuses a key that a program has built from a missing id or a whole object, because all such calls would share it. */
export function checkKeyParts(key: unknown): void {
  if (typeof key !== "string") return;
  if (DEFAULT_OBJECT_STRING.test(key)) throw invalidKey(key, "an object's default text: use its id, and await a promise");
  if (MISSING_ID.test(key)) throw invalidKey(key, "a part that is empty, undefined, null or not a number: an id is missing, so different calls would share this key");
}

/**
 * Makes a key of any printable text, such as `pay:ann@example.com`, as `wrap` does. A text
 * that the API takes as a key stays as it is. Any other is hashed.
 */
export async function keyOf(text: string): Promise<string> {
  if (typeof text !== "string") throw refused("idempotency_key_invalid", `a key is a string, and this is of type ${typeof text}`);
  checkKeyParts(text);
  if (VALID_KEY.test(text)) return text;
  if (!text.trim()) throw refused("idempotency_key_missing", "the key is empty");
  if (UNPRINTABLE.test(text)) throw invalidKey(text, "a character that is not printable");
  return storedKey(text);
}
