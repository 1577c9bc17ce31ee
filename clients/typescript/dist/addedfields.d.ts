/** Returns a function that reports whether the request has a digest without some of its added fields, or undefined if none of them is null. */
export declare function digestMatcherWithoutAddedFields(request: unknown, added: readonly string[]): Promise<((wanted: unknown) => Promise<boolean>) | undefined>;
