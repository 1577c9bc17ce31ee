export declare const utf8: (text: string) => Uint8Array;
/** Returns the text of valid UTF-8, including a byte order mark, otherwise undefined. */
export declare function fromUtf8(bytes: Uint8Array): string | undefined;
export declare function latin1(text: string): Uint8Array;
export declare function fromLatin1(bytes: Uint8Array): string;
export declare const base64: (bytes: Uint8Array) => string;
/** Returns base64 in groups that are too short for redaction to take them for a secret. */
export declare function grouped(bytes: Uint8Array): string;
export declare const ungrouped: (text: string) => Uint8Array;
export declare function concat(list: Uint8Array[]): Uint8Array;
/** Joins parts, each with its length, so that different lists never have the same bytes. */
export declare function framed(parts: Uint8Array[]): Uint8Array;
/** Sorts pairs by their first element. Equal ones keep their order. */
export declare const byName: <T>(pairs: Iterable<[string, T]>) => [string, T][];
