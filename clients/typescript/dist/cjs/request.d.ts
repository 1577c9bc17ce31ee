import { Members } from "./tags.js";
import { UnhashedFields } from "./unhashedfields.js";
/** Like requestDigest, but undefined unless the request is plain data, and can be digested without waiting. */
export declare const tryRequestDigestSync: (request: unknown) => string | undefined;
/**
 * Returns the digest of a request in which containers count by their content. It reports each field that the digest leaves
 * out, unless `unseenFields` names it, and adds the names of the request's classes to `classes`.
 */
export declare function requestDigest(request: unknown, report: (fault: string) => void, unseenFields?: readonly string[], classes?: Set<string>): Promise<string>;
/** Gets each object with fields, and the copy that stands for it. */
type ObjectVisitor = (object: object, members: Members) => void;
/** The parts of a request that its digest covers. */
export declare class NormalizedPayload {
    private readonly unhashed;
    private readonly visitObject;
    json: unknown;
    private readonly files;
    private readonly unordered;
    private constructor();
    static fromPayload(request: unknown, unhashed: UnhashedFields | undefined, visitObject: ObjectVisitor): Promise<NormalizedPayload>;
    /** Puts the items of sets and maps into their canonical order. */
    sortSetsAndMaps(): void;
    private normalize;
    private normalizeField;
    private normalizeNestedValue;
    private normalizePairs;
    /** Returns the content of a built-in class, or undefined for an object that counts by its fields. */
    private normalizeIfBuiltinClass;
    private tagSetOrMapForSorting;
}
export {};
