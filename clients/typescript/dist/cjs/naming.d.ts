export declare const isValidCorrelationId: (id: unknown) => id is string;
/** Returns the field `sentKey` of a reserve. */
export declare function sanitizeSentKey(sent: unknown, stored: string): string | undefined;
/** Gives an error that this package has made the reason to record if it leaves a key uncertain. */
export declare function withDoubtReason<E extends object>(error: E, reason: string): E;
/** Returns the reason of a doubt. It never has an error's text, which may hold secrets or a customer's data. */
export declare const reasonOf: (error: unknown) => string;
/** Names the types of an error and of its causes, and says if it is a timeout. */
export declare function describeCauseChainTypes(error: unknown): string;
