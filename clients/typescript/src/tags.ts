// Tags stand for values that JSON has no form for. clients/vectors/values.json lists them.
import { toSpacedBase64, fromSpacedBase64 } from "./bytes.js";
import { nodeBuffer } from "./platform.js";

export type Members = Record<string, unknown>;
export type Pairs = Iterable<[string, unknown]>;

/** Returns the built-in class of a value. Unlike instanceof it works across realms. */
export const builtinClassName = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1);

export const isObject = (value: unknown): value is Members => typeof value === "object" && value !== null && !Array.isArray(value);

/** Reports whether an object has no class. */
export const isPlainObject = (value: object): boolean => Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null;

export const hasToJSON = (value: unknown): value is { toJSON(name?: string): unknown } => typeof (value as Members | undefined)?.toJSON === "function";

export const className = (value: object): string => value.constructor?.name || builtinClassName(value);

export const withTypeTag = (type: string, value: unknown, as?: string): Members => ({ $onced: type, value, ...(as && { as }) });

/** A text key becomes a member's name, so that redaction finds it. */
export const encodeMapEntry = (key: unknown, value: unknown): unknown => (typeof key === "string" ? { [key]: value } : [key, value]);

export const encodeTaggedBytes = (data: ArrayBuffer | ArrayBufferView, as?: string): Members =>
  withTypeTag("bytes", toSpacedBase64(ArrayBuffer.isView(data) ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength) : new Uint8Array(data)), as);

/** Reports whether an object has content that its enumerable members do not show. */
export function hasHiddenContent(value: object): boolean {
  if (isPlainObject(value) || ArrayBuffer.isView(value)) return false;
  if (!Object.keys(value).length || builtinClassName(value) !== "Object" || Object.getOwnPropertySymbols(value).length) return true;
  const prototype = Object.getPrototypeOf(value);
  if (!privateFieldsCache.has(prototype)) privateFieldsCache.set(prototype, hasPrivateFields(prototype));
  return privateFieldsCache.get(prototype) === true;
}

const privateFieldsCache = new WeakMap<object, boolean>(); // by prototype

/** A private field shows only in the source of its class, or by its getter. */
function hasPrivateFields(prototype: object): boolean {
  for (let type = prototype; Object.getPrototypeOf(type); type = Object.getPrototypeOf(type)) {
    if (/\.#\w/.test(String(type.constructor)) || Object.values(Object.getOwnPropertyDescriptors(type)).some((member) => member.get)) return true;
  }
  return false;
}

/** Returns the value that recorded JSON stands for. A tag that cannot be read stays as it is. */
export function untag(json: unknown): unknown {
  if (Array.isArray(json)) return json.map(untag);
  if (!isObject(json)) return json;
  if (!("$onced" in json)) return decodeObject(json);
  try {
    assertWellFormedTag(Object.keys(json).every((name) => ["$onced", "value", "as", "zone"].includes(name)));
    return decodeTaggedValue(json);
  } catch {
    return json;
  }
}

function assertWellFormedTag(condition: boolean): asserts condition {
  if (!condition) throw new TypeError("a malformed tag");
}

function decodeObject(json: unknown): Members {
  assertWellFormedTag(isObject(json));
  return Object.fromEntries(Object.entries(json).map(([name, value]) => [name, untag(value)]));
}

function expectArray(json: unknown): unknown[] {
  assertWellFormedTag(Array.isArray(json));
  return json;
}

function expectString(json: unknown, form = /^/): string {
  assertWellFormedTag(typeof json === "string" && json !== "[REDACTED]" && form.test(json));
  return json;
}

function decodeMapEntries(json: unknown): [unknown, unknown][] {
  return expectArray(json).map((item) => {
    const pair = Array.isArray(item) ? item.map(untag) : Object.entries(decodeObject(item)).flat();
    assertWellFormedTag(pair.length === 2);
    return [pair[0], pair[1]];
  });
}

function decodeTaggedValue(json: Members): unknown {
  const { $onced: type, value, as } = json;
  switch (type) {
    case "object":
      return decodeObject(value);
    case "list":
      return untag(expectArray(value));

    case "map":
    case "set": {
      const decoded = type === "map" ? new Map(decodeMapEntries(value)) : new Set(expectArray(value).map(untag));
      assertWellFormedTag(decoded.size === expectArray(value).length); // redaction can make items equal
      return decoded;
    }

    case "pairs": {
      const decoded = as === "Headers" ? new Headers() : as === "FormData" ? new FormData() : new URLSearchParams();
      for (const [name, item] of decodeMapEntries(value)) {
        assertWellFormedTag(typeof item === "string");
        decoded.append(expectString(name), item);
      }
      return decoded;
    }

    case "bytes": {
      const bytes = fromSpacedBase64(expectString(value));
      if (as === "Buffer") return nodeBuffer()?.from(bytes) ?? bytes;
      return as === "ArrayBuffer" ? bytes.buffer : as === "DataView" ? new DataView(bytes.buffer) : bytes;
    }

    case "bigint":
      return BigInt(expectString(value, /^-?\d+$/));
    case "number":
      return Number(expectString(value, /^(NaN|-?Infinity)$/));

    case "datetime": {
      const date = new Date(expectString(value, /T.*(Z|[+-]\d\d:\d\d)$/));
      assertWellFormedTag(!Number.isNaN(date.getTime()));
      return date;
    }

    case "uuid":
    case "path":
    case "ip":
      return expectString(value);
    case "regexp":
      return new RegExp(expectString(expectArray(value)[0]), expectString(expectArray(value)[1]));
  }
  return json;
}
