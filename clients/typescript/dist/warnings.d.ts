/** Prints a warning once for each cause. The default cause is the message. */
export type Warn = (message: string, cause?: string) => void;
/** Returns a Warn that writes to stderr. It forgets the oldest causes if there are many. */
export declare function warnings(): Warn;
/** Prints what needs an operator, each time. */
export declare const logError: (message: string) => void;
/** Prints keys that need an operator, in as many lines as they take. */
export declare function logErrorListingKeys(what: string, keys: string[], remedy: string): void;
/** Returns the text of anything that was thrown. */
export declare const messageOf: (error: unknown) => string;
