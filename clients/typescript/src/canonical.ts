import { sha256 } from "./platform.js";

export const MAX_DEPTH = 64;

/**
 * Returns the canonical JSON of a value: RFC 8785, except that integers keep all digits. A
 * bigint is an integer. See docs/GUARANTEES.md, "Requests: what counts as the same".
 */
export function canonical(value: any, depth = 0): string {
  if (typeof value?.toJSON === "function") value = value.toJSON();
  switch (typeof value) {
    case "bigint":
      return value.toString();
    case "number":
      if (!Number.isFinite(value)) throw new TypeError(`the request has the number ${value}, and JSON has none such`);
      return JSON.stringify(value);
    case "string":
      if (/\p{Surrogate}/u.test(value)) throw new TypeError("the request has half of a surrogate pair, which is no text");
      return JSON.stringify(value);
    case "boolean":
      return String(value);
    case "object":
      if (value === null) return "null";
      break;
    default:
      throw new TypeError(`the request has a ${typeof value}, and JSON has no form for it`);
  }
  if (depth === MAX_DEPTH) throw new TypeError(`the request nests deeper than ${MAX_DEPTH} levels`);
  if (Array.isArray(value)) return `[${value.map((item) => canonical(item ?? null, depth + 1)).join()}]`;
  const names = Object.keys(value).filter((name) => value[name] !== undefined).sort();
  return `{${names.map((name) => `${canonical(name)}:${canonical(value[name], depth + 1)}`).join()}}`;
}

/** Returns the digest with which the cluster compares requests. */
export const digest = async (request: unknown): Promise<string> => `sha256-${await sha256(canonical(request ?? null))}`;
