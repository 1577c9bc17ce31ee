import { OncedError, Refused } from "../errors.js";
import type { Warn } from "../warnings.js";
import { Outgoing } from "./message.js";
export declare const tooLarge: (limit: number) => Refused;
export declare const cutBody: () => Refused;
/** Returns the response for a request that was not run. `probed`: a retry asks about an uncertain key. */
export declare function problemResponse(error: OncedError, warn: Warn, probed: boolean, correlationId: string): Outgoing;
