/** Returns a function that reports whether the request has a digest without some of its null fields, or undefined if it has none. */
export declare function formerForms(request: unknown): Promise<((wanted: unknown) => Promise<boolean>) | undefined>;
