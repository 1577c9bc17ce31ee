export type Members = Record<string, unknown>;
export type Pairs = Iterable<[string, unknown]>;
/** Returns the built-in class of a value. Unlike instanceof it works across realms. */
export declare const builtinClassName: (value: unknown) => string;
export declare const isNonArrayObject: (value: unknown) => value is Members;
/** Reports whether an object has no class. */
export declare const isPlainObject: (value: object) => boolean;
export declare const hasToJSON: (value: unknown) => value is {
    toJSON(name?: string): unknown;
};
export declare const className: (value: object) => string;
export declare const withTypeTag: (type: string, value: unknown, as?: string) => Members;
/** The classes that the tag "list" can stand for. A Uint8Array has the tag "bytes". */
export declare const TYPED_ARRAYS: string[];
/** A text key becomes a member's name, so that redaction finds it. */
export declare const encodeMapEntry: (key: unknown, value: unknown) => unknown;
export declare const encodeTaggedBytes: (data: ArrayBuffer | ArrayBufferView, as?: string) => Members;
/** Reports whether an object has content that its enumerable members do not show. */
export declare function hasStateHiddenFromJson(value: object): boolean;
/** Returns the value that recorded JSON stands for. A tag that cannot be read stays as it is. */
export declare function untag(json: unknown): unknown;
