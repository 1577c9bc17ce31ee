// Warns of the parts of a request that its digest does not see.
import { isRawJson } from "./rawjson.js";
import { Members, className, hasToJSON, hasStateHiddenFromJson, isPlainObject, builtinClassName } from "./tags.js";
import type { Warn } from "./warnings.js";

const MAX_LISTED_FIELDS = 5; // fields in a message
const MAX_SEARCH_DEPTH = 4; // levels in which a value is looked for
const MASK = /\*\*\*|redacted/i;
const RISK = "so different requests may count as the same";

function formatFieldList(names: string[]): string {
  return names.slice(0, MAX_LISTED_FIELDS).join(", ") + (names.length > MAX_LISTED_FIELDS ? " and more" : "");
}

const isScalar = (value: unknown): boolean => value !== undefined && typeof value !== "function" && (typeof value !== "object" || value === null);

function warnOfUnhashedFields(value: object, names: string[], warn: Warn): void {
  if (!names.length) return;
  const name = className(value);
  warn(`the request has ${name === "Object" ? "an object" : `a ${name}`} with fields that are not compared (${formatFieldList(names)}), ${RISK}. `
    + "To end this warning, pass a copy with ordinary fields for all that matters", `fields of ${name}`);
}

/** Checks an object that counts by its own enumerable fields. */
export function warnIfObjectHasUnhashedFields(value: object, warn: Warn): void {
  if (ArrayBuffer.isView(value)) return;
  if (hasStateHiddenFromJson(value)) {
    warn(`the request has a ${className(value)} whose content cannot all be read, ${RISK}: give it a toJSON method`);
    return;
  }
  const fields = value as Record<string | symbol, unknown>, unhashed: string[] = [];
  for (const name of Reflect.ownKeys(value)) {
    const enumerable = Object.prototype.propertyIsEnumerable.call(value, name);
    if (typeof name === "symbol") {
      if (enumerable && typeof fields[name] !== "function") unhashed.push(String(name));
    } else if (!enumerable && !name.startsWith("__") && isScalar(Object.getOwnPropertyDescriptor(value, name)?.value)) {
      unhashed.push(name); // libraries keep their own state in objects, or under names like __v
    }
  }
  const parent = Object.getPrototypeOf(value);
  if (parent && !Object.hasOwn(parent, "constructor")) { // as from Object.create(defaults)
    unhashed.push(...Object.keys(parent).filter((name) => !Object.hasOwn(value, name) && typeof parent[name] !== "function"));
  }
  warnOfUnhashedFields(value, unhashed, warn);
}

/** Checks an array, map or set, which counts only by its items. */
export function warnIfContainerHasExtraFields(value: object, warn: Warn): void {
  if (Array.isArray(value)) warnOfUnhashedFields(value, Object.keys(value).slice(value.length), warn);
  else if (value instanceof Map || value instanceof Set) warnOfUnhashedFields(value, Object.keys(value), warn);
}

const omittedFieldsCache = new WeakMap<object, string[]>(); // by prototype: what its toJSON was found to lack

/** Checks that what toJSON has returned shows all fields of its object. A method for output often omits or masks some. */
export function warnIfToJsonOmitsFields(value: unknown, json: unknown, warn: Warn): void {
  if (typeof value !== "object" || value === null || json === value || ArrayBuffer.isView(value) || builtinClassName(value) === "Date") return;
  const prototype = Object.getPrototypeOf(value);
  const unhashed = omittedFieldsCache.get(prototype) ?? fieldsOmittedByToJson(value, json);
  if (!unhashed.length) return;
  if (!isPlainObject(value)) omittedFieldsCache.set(prototype, unhashed);
  const name = className(value);
  warn(`the request has a ${name} whose toJSON seems to omit or mask ${formatFieldList(unhashed)}, ${RISK}. `
    + "To end this warning, pass plain data with all that matters. If nothing is missing, pass the result of toJSON(), which has the same digest", `toJSON of ${name}`);
}

function fieldsOmittedByToJson(value: object, json: unknown): string[] {
  try {
    if (isRawJson(json)) return fieldsOmittedByToJsonString(value, json.rawJSON);
    return typeof json === "object" && json !== null ? fieldsOmittedByToJsonObject(value, json) : fieldsOmittedByToJsonString(value, String(json));
  } catch {
    return ["a field that cannot be read"]; // its getter must not fail the call
  }
}

/** Returns the fields that the object from toJSON lacks. One may have another name there, or another type. */
function fieldsOmittedByToJsonObject(value: object, json: object): string[] {
  const members = json as Members, unhashed: string[] = [];
  let shown: Set<unknown> | undefined;
  for (const [name, field] of Object.entries(value)) {
    const member = members[name] ?? members[name.replace(/^_/, "")];
    if (member === field || name.startsWith("$")) continue;
    if (typeof field === "number" || typeof field === "bigint" || hasToJSON(field)) {
      if (member !== undefined && !(typeof member === "string" && MASK.test(member))) continue; // it is formatted
    }
    shown ??= new Set(collectScalarsAsStrings(json));
    if (!collectScalarsAsStrings(field).every((scalar) => shown?.has(scalar))) unhashed.push(name);
  }
  return [...unhashed, ...privateFieldsOmittedByToJson(value).filter((name) => !(name.slice(1) in json))];
}

/** Returns the fields that the text from toJSON lacks. Numbers do not count, since dates and decimals keep theirs in other forms. */
function fieldsOmittedByToJsonString(value: object, json: string): string[] {
  const texts = Object.entries(value).filter(([, field]) => typeof field === "string" && !json.toLowerCase().includes(field.toLowerCase()));
  if (texts.length && typeof value.valueOf?.() !== "number") return texts.map(([name]) => name);
  return MASK.test(json) && builtinClassName(value) === "Object" ? ["its value"] : [];
}

/** Returns the texts of the scalars in a value. */
function collectScalarsAsStrings(value: unknown, depth = 0): string[] {
  if (value === undefined || value === null || typeof value === "function") return [];
  if (typeof value !== "object") return [String(value).trim().toLowerCase()];
  if (depth === MAX_SEARCH_DEPTH || ArrayBuffer.isView(value)) return [];
  if (builtinClassName(value) === "Date") return collectScalarsAsStrings((value as Date).toJSON());
  const items = value instanceof Map || value instanceof Set ? [...value.values()] : Object.values(value);
  return items.flatMap((item) => collectScalarsAsStrings(item, depth + 1));
}

const omittedPrivateFieldsCache = new WeakMap<object, string[]>(); // by prototype

/** Returns the private fields of an object's classes that its toJSON does not mention. They show only in the source. */
function privateFieldsOmittedByToJson(value: object): string[] {
  if (isPlainObject(value)) return [];
  const prototype = Object.getPrototypeOf(value);
  let names = omittedPrivateFieldsCache.get(prototype);
  if (names) return names;
  const fields = new Set<string>(), mentioned = new Set<string>();
  for (let type = prototype; Object.getPrototypeOf(type); type = Object.getPrototypeOf(type)) {
    for (const [, name] of String(type.constructor).matchAll(/this\.#(\w+)(?![\w(])/g)) fields.add(name);
    for (const [word] of String(type.toJSON).matchAll(/\w+/g)) mentioned.add(word);
  }
  names = [...fields].filter((name) => !mentioned.has(name)).map((name) => `#${name}`);
  omittedPrivateFieldsCache.set(prototype, names);
  return names;
}
