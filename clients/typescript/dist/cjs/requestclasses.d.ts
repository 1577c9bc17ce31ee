import type { Warn } from "./warnings.js";
/** Remembers the classes in the latest requests. */
export declare class RequestClassMismatchWarner {
    private readonly classes;
    /** Warns if the same call had other classes before. `call` has its key, operation and digest. */
    warnIfClassesDiffer(call: string, classes: Set<string>, warn: Warn): void;
}
