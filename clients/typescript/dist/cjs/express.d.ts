import type { Rules } from "./guard/rules.js";
import type { Client } from "./index.js";
export type { Rules } from "./guard/rules.js";
export { attemptOf } from "./guard/run.js";
/** Returns the middleware. The rules are those of "onced/web". */
export declare function idempotent<R = any>(client: Client, rules: Rules<R>): (request: any, response: any, next: (error?: unknown) => void) => void;
