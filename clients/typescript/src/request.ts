import { byName, fromLatin1, utf8 } from "./bytes.js";
import { MAX_DEPTH, canonical, digest, digestAtOnce } from "./canonical.js";
import { sha256 } from "./platform.js";
import { Members, Pairs, bytesTag, className, entry, hasToJSON, hidesContent, kindOf, tag } from "./tags.js";
import type { Warn } from "./warnings.js";

const sorted = (items: unknown[]): unknown[] => byName(items.map((item) => [fromLatin1(utf8(canonical(item))), item])).map(([, item]) => item);

/** Reports whether a value has only what JSON.parse makes, so that it is its own content. */
function isData(value: unknown, depth: number): boolean {
  if (typeof value !== "object" || value === null) return typeof value !== "function" && typeof value !== "bigint";
  const plain = Array.isArray(value) || (Object.getPrototypeOf(value) === Object.prototype && kindOf(value) === "Object");
  return plain && depth < MAX_DEPTH && !hasToJSON(value) && Object.values(value).every((item) => isData(item, depth + 1));
}

/** Like requestDigest, but undefined unless the request is plain data, and can be digested without waiting. */
export const requestDigestAtOnce = (request: unknown): string | undefined => (isData(request, 0) ? digestAtOnce(request) : undefined);

/** Returns the digest of a request in which containers count by their content. */
export async function requestDigest(request: unknown, warn: Warn): Promise<string> {
  return digest(isData(request, 0) ? request : await contentOf(request, warn));
}

/** Returns what counts of a request, as JSON. `seen` gets each instance of a class, with the object that stands for it. */
export function contentOf(request: unknown, warn: Warn, seen?: (instance: object, members: Members) => void): Promise<unknown> {
  async function content(value: unknown, depth: number): Promise<unknown> {
    const explicit = hasToJSON(value);
    if (hasToJSON(value)) value = value.toJSON();
    if (typeof value !== "object" || value === null) return value;
    if (depth === MAX_DEPTH) throw new TypeError(`the request nests deeper than ${MAX_DEPTH} levels`);
    // One after the other, so that a circular request fails on its first branch.
    const each = async (items: unknown[]): Promise<unknown[]> => {
      const read = items.slice();
      for (const [i, item] of items.entries()) if (typeof item === "object") read[i] = await content(item, depth + 1);
      return read;
    };
    const pairs = async <K>(given: Iterable<[K, unknown]>): Promise<[K, unknown][]> => {
      const all = [...given], keys = await each(all.map(([key]) => key)), values = await each(all.map(([, item]) => item));
      return keys.map((key, i) => [key as K, values[i]]);
    };
    if (Array.isArray(value)) return each(value);
    switch (kindOf(value)) {
      case "Map": {
        const map = value as Map<unknown, unknown>, read = await pairs(map);
        // An empty one needs its tag: {} is the former digest of every Map, and would match them all.
        if (map.size && [...map.keys()].every((key) => typeof key === "string")) return Object.fromEntries(read);
        return tag("map", sorted(read.map(([key, item]) => entry(key, item))));
      }
      case "Set":
        return tag("set", sorted(await each(Array.from(value as Set<unknown>, (item) => item ?? null))));
      case "URLSearchParams":
      case "Headers":
      case "FormData":
        return tag("pairs", (await pairs(byName(value as Pairs))).map(([name, item]) => entry(name, item)));
      case "ArrayBuffer":
      case "SharedArrayBuffer":
      case "DataView":
        return bytesTag(value as ArrayBuffer);
      case "Blob":
      case "File": {
        const file = value as File;
        return { name: file.name, type: file.type, sha256: await sha256(new Uint8Array(await file.arrayBuffer())) };
      }
      case "RegExp":
        return tag("regexp", [(value as RegExp).source, (value as RegExp).flags]);
      case "Number":
      case "Boolean":
      case "BigInt":
        return value.valueOf();
    }
    if (!explicit && hidesContent(value)) {
      warn(`the request has a ${className(value)} whose content cannot all be read, so different requests may count as the same: give it a toJSON method`);
    }
    const members = Object.fromEntries(await pairs(Object.entries(value)));
    if (seen && Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype)) seen(value, members);
    return members;
  }
  return content(request, 0);
}
