import type { Warn } from "./warnings.js";
/** Checks an object that counts by its own enumerable fields. */
export declare function warnIfObjectHasUnhashedFields(value: object, warn: Warn): void;
/** Checks an array, map or set, which counts only by its items. */
export declare function warnIfContainerHasExtraFields(value: object, warn: Warn): void;
/** Checks that what toJSON has returned shows all fields of its object. A method for output often omits or masks some. */
export declare function warnIfToJsonOmitsFields(value: unknown, json: unknown, warn: Warn): void;
