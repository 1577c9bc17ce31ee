/** The bytes of a body that are searched. */
export declare const MOST_SEARCHED: number;
/** Returns the name of a field that looks like a key. The text may be the beginning of a body. */
export declare const findKeyLikeFieldInText: (text: string) => string | undefined;
/** The same for a body as a parser has left it. */
export declare function findKeyLikeFieldInBody(body: unknown): string | undefined;
