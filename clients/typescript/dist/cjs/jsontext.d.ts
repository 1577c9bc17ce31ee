/** Returns the numbers of well-formed JSON as they are written. */
export declare const numbersOf: (text: string) => string[];
/** Returns the text of a member of a well-formed JSON object, or "" if there is none. */
export declare function rawJsonMember(text: string, name: string): string;
/** Returns the texts of the objects in a well-formed JSON array of objects. */
export declare function rawJsonArrayItems(text: string): string[];
/** Returns the canonical form of a document as the cluster defines it. Throws if it has none. */
export declare function canonicalizeJsonText(text: string): string;
export declare const extractSignificantDigits: (token: string) => string;
/** JSON that is passed on as it is, so that its numbers keep their digits. */
export declare class Verbatim {
    readonly text: string;
    constructor(text: string);
    /** The size that a namespace's limit counts. */
    get bytes(): number;
}
/** Like JSON.stringify, for an object whose `response` may be Verbatim. */
export declare function bodyText(body: Record<string, unknown>): string;
