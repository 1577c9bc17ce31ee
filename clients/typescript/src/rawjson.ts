// JSON.rawJSON, which holds a number as text, so that it keeps all its digits.
import { extractSignificantDigits } from "./jsontext.js";

/** What JSON.rawJSON returns. JSON.stringify writes its text as it is. */
export interface RawJson {
  readonly rawJSON: string;
}

/** Adds the functions that TypeScript's libraries do not declare. */
declare const JSON: typeof globalThis.JSON & { rawJSON(text: string): RawJson; isRawJSON?(value: unknown): boolean };

export const rawJson = (text: string): RawJson => JSON.rawJSON(text);

export const isRawJson = (value: unknown): value is RawJson => JSON.isRawJSON?.(value) === true;

/** The numbers that may have more digits or a larger exponent than a float. It also matches inside strings, which only costs time. */
const LONG_NUMBERS = /[:,[]\s*(-?[\d.]{16,}(?:[eE][+-]?\d+)?|-?[\d.]+[eE][+-]?\d{3,})/g;

/** Reports whether JSON.parse loses digits of a number. A float that another language has written loses none. */
function isRoundedByParse(token: string): boolean {
  const value = Number(token);
  if (String(value) === token) return false;
  if (/^-?\d+$/.test(token)) return !Number.isSafeInteger(value);

  const digits = extractSignificantDigits(token);
  if (!digits || digits === extractSignificantDigits(String(value))) return false;
  return digits.length > 17 || digits !== extractSignificantDigits(value.toExponential(digits.length - 1));
}

function keepRoundedNumberAsText(_name: string, value: unknown, { source }: { source?: string } = {}): unknown {
  return typeof value === "number" && source !== undefined && isRoundedByParse(source) ? rawJson(source) : value;
}

/** Parses a JSON object. A number that no float holds, as other languages record them, becomes a JSON.rawJSON. */
export function parseWithoutRounding(text: string): unknown {
  LONG_NUMBERS.lastIndex = 0;
  for (let found = LONG_NUMBERS.exec(text); found; found = LONG_NUMBERS.exec(text)) {
    if (isRoundedByParse(found[1])) return JSON.parse(text, keepRoundedNumberAsText);
  }
  return JSON.parse(text);
}
