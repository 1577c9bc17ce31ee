import type { Rules } from "./guard/rules.js";
import type { Client } from "./index.js";
export { Guard } from "./guard/guard.js";
export { headerName } from "./guard/message.js";
export type { Incoming, Outgoing } from "./guard/message.js";
export type { Rules } from "./guard/rules.js";
export { attemptOf } from "./guard/run.js";
export { storedKey } from "./keys.js";
/**
 * Guards a handler that gets a Request and returns a Response. Further arguments are passed on.
 * In Hono pass the context, so that headers of outer middleware reach replays and refusals:
 * `app.post("/charges", (c) => guarded(c.req.raw, c))`.
 */
export declare function idempotent<R extends Request, A extends unknown[]>(client: Client, rules: Rules<R>, handler: (request: R, ...more: A) => Response | Promise<Response>): (request: R, ...more: A) => Promise<Response>;
