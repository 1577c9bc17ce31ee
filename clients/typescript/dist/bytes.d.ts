export declare const toUtf8: (text: string) => Uint8Array;
export declare const utf8Length: (text: string) => number;
/** Returns the text of valid UTF-8, including a byte order mark, otherwise undefined. */
export declare function fromUtf8(bytes: Uint8Array): string | undefined;
export declare function toLatin1(text: string): Uint8Array;
export declare function fromLatin1(bytes: Uint8Array): string;
export declare const toBase64: (bytes: Uint8Array) => string;
/** Returns base64 in groups that are too short for redaction to take them for a secret. */
export declare function toSpacedBase64(bytes: Uint8Array): string;
export declare const fromSpacedBase64: (text: string) => Uint8Array;
export declare function concat(list: Uint8Array[]): Uint8Array;
/** Joins parts, each with its length, so that different lists never have the same bytes. */
export declare function joinWithLengthPrefixes(parts: Uint8Array[]): Uint8Array;
/** Sorts pairs by their first element. Equal ones keep their order. */
export declare const sortPairsByName: <T>(pairs: Iterable<[string, T]>) => [string, T][];
