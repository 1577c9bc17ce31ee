/** The keys that the API takes. */
export declare const VALID_KEY: RegExp;
export declare const UNPRINTABLE: RegExp;
/** What an object without a toString of its own leaves in a text. */
export declare const DEFAULT_OBJECT_STRING: RegExp;
export declare const INVALID_KEY_HINT = "await keyOf(text) makes a key of any printable text";
/**
 * Returns the key of the record if the client's own key is not valid in the API, or belongs to
 * one of several callers.
 */
export declare function storedKey(sent: string, caller?: string): Promise<string>;
/** Refuses a key that a program has built from a missing id or a whole object, because all such calls would share it. */
export declare function checkKeyParts(key: unknown): void;
/**
 * Makes a key of any printable text, such as `pay:ann@example.com`, as `wrap` does. A text
 * that the API takes as a key stays as it is. Any other is hashed.
 */
export declare function keyOf(text: string): Promise<string>;
