// Tags stand for values that JSON has no form for. clients/vectors/values.json lists them.
import { toSpacedBase64, fromSpacedBase64 } from "./bytes.js";
import { nodeBuffer } from "./platform.js";
import { isRawJson, rawJson } from "./rawjson.js";

export type Members = Record<string, unknown>;
export type Pairs = Iterable<[string, unknown]>;

/** Returns the built-in class of a value. Unlike instanceof it works across realms. */
export const builtinClassName = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1);

export const isNonArrayObject = (value: unknown): value is Members => typeof value === "object" && value !== null && !Array.isArray(value);

/** Reports whether an object has no class. */
export const isPlainObject = (value: object): boolean => Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null;

export const hasToJSON = (value: unknown): value is { toJSON(name?: string): unknown } => typeof (value as Members | undefined)?.toJSON === "function";

export const className = (value: object): string => value.constructor?.name || builtinClassName(value);

export const withTypeTag = (type: string, value: unknown, as?: string): Members => ({ $onced: type, value, ...(as && { as }) });

/** The classes that the tag "list" can stand for. A Uint8Array has the tag "bytes". */
export const TYPED_ARRAYS = [
  "Int8Array", "Uint8ClampedArray", "Int16Array", "Uint16Array", "Int32Array", "Uint32Array",
  "Float16Array", "Float32Array", "Float64Array", "BigInt64Array", "BigUint64Array",
];

/** A text key becomes a member's name, so that redaction finds it. */
export const encodeMapEntry = (key: unknown, value: unknown): unknown => (typeof key === "string" ? { [key]: value } : [key, value]);

export const encodeTaggedBytes = (data: ArrayBuffer | ArrayBufferView, as?: string): Members =>
  withTypeTag("bytes", toSpacedBase64(ArrayBuffer.isView(data) ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength) : new Uint8Array(data)), as);

/** Reports whether an object has content that its enumerable members do not show. */
export function hasStateHiddenFromJson(value: object): boolean {
  if (isPlainObject(value) || ArrayBuffer.isView(value)) return false;
  if (builtinClassName(value) !== "Object" || Object.getOwnPropertySymbols(value).length) return true;
  if (!Object.keys(value).length && hasMembers(value)) return true; // its methods may keep its content elsewhere
  const prototype = Object.getPrototypeOf(value);
  if (!privateFieldsCache.has(prototype)) privateFieldsCache.set(prototype, hasPrivateFieldsOrGetters(prototype));
  return privateFieldsCache.get(prototype) === true;
}

/** Reports whether an object or one of its classes has anything but a constructor. */
function hasMembers(value: object): boolean {
  for (let type = value; Object.getPrototypeOf(type); type = Object.getPrototypeOf(type)) {
    if (Reflect.ownKeys(type).some((name) => name !== "constructor")) return true;
  }
  return false;
}

const privateFieldsCache = new WeakMap<object, boolean>(); // by prototype

/** A private field shows only in the source of its class, or by its getter. */
function hasPrivateFieldsOrGetters(prototype: object): boolean {
  for (let type = prototype; Object.getPrototypeOf(type); type = Object.getPrototypeOf(type)) {
    if (/\.#\w+(?![\w(])/.test(String(type.constructor)) || Object.values(Object.getOwnPropertyDescriptors(type)).some((member) => member.get)) return true;
  }
  return false;
}

/** Returns the value that recorded JSON stands for. A tag that cannot be read stays as it is. */
export function untag(json: unknown): unknown {
  if (Array.isArray(json)) return json.map(untag);
  if (!isNonArrayObject(json)) return json;
  if (isRawJson(json)) return /^-?\d+$/.test(json.rawJSON) ? BigInt(json.rawJSON) : json; // a number that JSON.parse would have rounded
  if (!("$onced" in json)) return decodeTypeTagsInMembers(json);
  try {
    assertWellFormedTypeTag(Object.keys(json).every((name) => ["$onced", "value", "as", "zone"].includes(name)));
    return decodeTaggedValue(json);
  } catch {
    return json;
  }
}

function assertWellFormedTypeTag(condition: boolean): asserts condition {
  if (!condition) throw new TypeError("a malformed tag");
}

function decodeTypeTagsInMembers(json: unknown): Members {
  assertWellFormedTypeTag(isNonArrayObject(json));
  return Object.fromEntries(Object.entries(json).map(([name, value]) => [name, untag(value)]));
}

function expectArray(json: unknown): unknown[] {
  assertWellFormedTypeTag(Array.isArray(json));
  return json;
}

function expectUnredactedString(json: unknown, form = /^/): string {
  assertWellFormedTypeTag(typeof json === "string" && json !== "[REDACTED]" && form.test(json));
  return json;
}

function decodeMapEntries(json: unknown): [unknown, unknown][] {
  return expectArray(json).map((item) => {
    const pair = Array.isArray(item) ? item.map(untag) : Object.entries(decodeTypeTagsInMembers(item)).flat();
    assertWellFormedTypeTag(pair.length === 2);
    return [pair[0], pair[1]];
  });
}

function decodeTaggedValue(json: Members): unknown {
  const { $onced: type, value, as } = json;
  switch (type) {
    case "object":
      return decodeTypeTagsInMembers(value);
    case "list": {
      const items = expectArray(value).map(untag);
      return TYPED_ARRAYS.includes(as as string) ? (globalThis as unknown as Record<string, { from(items: unknown[]): unknown }>)[as as string].from(items) : items;
    }

    case "map":
    case "set": {
      const decoded = type === "map" ? new Map(decodeMapEntries(value)) : new Set(expectArray(value).map(untag));
      assertWellFormedTypeTag(decoded.size === expectArray(value).length); // redaction can make items equal
      return decoded;
    }

    case "pairs": {
      const decoded = as === "Headers" ? new Headers() : as === "FormData" ? new FormData() : new URLSearchParams();
      for (const [name, item] of decodeMapEntries(value)) {
        assertWellFormedTypeTag(typeof item === "string");
        decoded.append(expectUnredactedString(name), item);
      }
      return decoded;
    }

    case "bytes": {
      const bytes = fromSpacedBase64(expectUnredactedString(value));
      if (as === "Buffer") return nodeBuffer()?.from(bytes) ?? bytes;
      return as === "ArrayBuffer" ? bytes.buffer : as === "DataView" ? new DataView(bytes.buffer) : bytes;
    }

    case "bigint":
      return BigInt(expectUnredactedString(value, /^-?\d+$/));
    case "decimal":
      return as === "rawJSON" ? rawJson(expectUnredactedString(value, /^[-\d]/)) : json;
    case "number":
      return Number(expectUnredactedString(value, /^(NaN|-?Infinity)$/));

    case "datetime": {
      const date = new Date(expectUnredactedString(value, /T.*(Z|[+-]\d\d:\d\d)$/));
      assertWellFormedTypeTag(!Number.isNaN(date.getTime()));
      return date;
    }

    case "uuid":
    case "path":
    case "ip":
      return expectUnredactedString(value);
    case "regexp":
      return new RegExp(expectUnredactedString(expectArray(value)[0]), expectUnredactedString(expectArray(value)[1]));
  }
  return json;
}
