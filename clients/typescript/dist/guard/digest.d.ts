import type { Members } from "../tags.js";
import type { Warn } from "../warnings.js";
import { Incoming } from "./message.js";
/** Returns what is digested of a request. */
export declare function digested(request: Incoming, warn: Warn): Promise<Members>;
/** Returns what earlier versions of this package digested. Their records are still replayed. */
export declare function formerlyDigested(request: Incoming): Promise<Members>;
