import { sortPairsByName, fromLatin1, toUtf8 } from "./bytes.js";
import { MAX_DEPTH, canonical, digest, digestAtOnce } from "./canonical.js";
import { sha256 } from "./platform.js";
import { Members, Pairs, encodeTaggedBytes, className, encodeMapEntry, hasToJSON, isPlainObject, builtinClassName, withTypeTag } from "./tags.js";
import { UnhashedFields } from "./unhashedfields.js";

const sortByCanonicalJson = (items: unknown[]): unknown[] => sortPairsByName(items.map((item) => [fromLatin1(toUtf8(canonical(item))), item])).map(([, item]) => item);

/** Reports whether a value has only what JSON.parse makes, so that it is its own content. */
function isPlainJsonData(value: unknown, depth: number): boolean {
  if (typeof value !== "object" || value === null) return typeof value !== "function" && typeof value !== "bigint";
  const array = Array.isArray(value);
  if (!(array || Object.getPrototypeOf(value) === Object.prototype) || depth >= MAX_DEPTH || hasToJSON(value)) return false;
  const items = Object.values(value);
  const fields = array ? value.length : Object.getOwnPropertyNames(value).length + Object.getOwnPropertySymbols(value).length;
  return items.length === fields && items.every((item) => isPlainJsonData(item, depth + 1));
}

/** Like requestDigest, but undefined unless the request is plain data, and can be digested without waiting. */
export const tryRequestDigestSync = (request: unknown): string | undefined => (isPlainJsonData(request, 0) ? digestAtOnce(request) : undefined);

/**
 * Returns the digest of a request in which containers count by their content. It reports each field that the digest leaves
 * out, unless `unseenFields` names it, and adds the names of the request's classes to `classes`.
 */
export async function requestDigest(request: unknown, report: (fault: string) => void, unseenFields?: readonly string[], classes?: Set<string>): Promise<string> {
  if (isPlainJsonData(request, 0)) return digest(request);
  const content = await NormalizedPayload.fromPayload(request, new UnhashedFields(report, unseenFields), (object) => {
    if (!isPlainObject(object)) classes?.add(className(object));
  });
  return digest(content.json);
}

/** Gets each object with fields, and the copy that stands for it. */
type ObjectVisitor = (object: object, members: Members) => void;

/** The parts of a request that its digest covers. */
export class NormalizedPayload {
  json: unknown;
  private readonly files: [Blob, Members][] = [];
  private readonly unordered: Members[] = []; // the tags of sets and maps, inner ones first

  private constructor(private readonly unhashed: UnhashedFields | undefined, private readonly visitObject: ObjectVisitor) {}

  static async fromPayload(request: unknown, unhashed: UnhashedFields | undefined, visitObject: ObjectVisitor): Promise<NormalizedPayload> {
    const content = new NormalizedPayload(unhashed, visitObject);
    content.json = content.normalize(request, 0);
    for (const [file, members] of content.files) members.sha256 = await sha256(new Uint8Array(await file.arrayBuffer()));
    content.sortSetsAndMaps();
    return content;
  }

  /** Puts the items of sets and maps into their canonical order. */
  sortSetsAndMaps(): void {
    for (const container of this.unordered) container.value = sortByCanonicalJson(container.value as unknown[]);
  }

  private normalize(given: unknown, depth: number): unknown {
    let value = given;
    if (hasToJSON(given)) {
      value = given.toJSON();
      this.unhashed?.checkToJson(given, value);
    }
    if (typeof value !== "object" || value === null) return value;
    if (depth === MAX_DEPTH) throw new TypeError(`the request nests deeper than ${MAX_DEPTH} levels`);
    const container = this.normalizeIfBuiltinClass(value, depth);
    if (container !== undefined) {
      this.unhashed?.checkContainer(value);
      return container;
    }
    this.unhashed?.checkObject(value);
    const members = Object.fromEntries(Object.entries(value).map(([name, item]) => [name, this.normalizeField(name, item, depth)]));
    this.visitObject(given as object, members);
    return members;
  }

  private normalizeField(name: string, item: unknown, depth: number): unknown {
    if (typeof item !== "object") return item;
    return this.unhashed ? this.unhashed.inField(name, () => this.normalize(item, depth + 1)) : this.normalize(item, depth + 1);
  }

  private normalizeNestedValue(item: unknown, depth: number): unknown {
    return typeof item === "object" ? this.normalize(item, depth + 1) : item;
  }

  private normalizePairs(given: Iterable<[unknown, unknown]>, depth: number): [unknown, unknown][] {
    return Array.from(given, ([key, item]) => [this.normalizeNestedValue(key, depth), this.normalizeNestedValue(item, depth)]);
  }

  /** Returns the content of a built-in class, or undefined for an object that counts by its fields. */
  private normalizeIfBuiltinClass(value: object, depth: number): unknown {
    if (Array.isArray(value)) return value.map((item) => this.normalizeNestedValue(item, depth));

    switch (builtinClassName(value)) {
      case "Map": {
        const map = value as Map<unknown, unknown>, read = this.normalizePairs(map, depth);
        // An empty one needs its tag: {} is the former digest of every Map, and would match them all.
        if (map.size && [...map.keys()].every((key) => typeof key === "string")) return Object.fromEntries(read);
        return this.tagSetOrMapForSorting("map", read.map(([key, item]) => encodeMapEntry(key, item)));
      }

      case "Set":
        return this.tagSetOrMapForSorting("set", Array.from(value as Set<unknown>, (item) => this.normalizeNestedValue(item ?? null, depth)));

      case "URLSearchParams":
      case "Headers":
      case "FormData":
        return withTypeTag("pairs", this.normalizePairs(sortPairsByName(value as Pairs), depth).map(([name, item]) => encodeMapEntry(name, item)));

      case "ArrayBuffer":
      case "SharedArrayBuffer":
      case "DataView":
        return encodeTaggedBytes(value as ArrayBuffer);

      case "Blob":
      case "File": {
        const file = value as File, members = { name: file.name, type: file.type };
        this.files.push([file, members]);
        return members;
      }

      case "RegExp":
        return withTypeTag("regexp", [(value as RegExp).source, (value as RegExp).flags]);

      case "Number":
      case "Boolean":
      case "BigInt":
        return value.valueOf();
    }
    return undefined;
  }

  private tagSetOrMapForSorting(type: string, items: unknown[]): Members {
    const container = withTypeTag(type, items);
    this.unordered.push(container);
    return container;
  }
}
