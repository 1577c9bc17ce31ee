import type { Members } from "../tags.js";
import type { Warn } from "../warnings.js";
import { Incoming } from "./message.js";
/** Returns what is digested of a request. */
export declare function requestDigestInput(request: Incoming, warn: Warn): Promise<Members>;
/** Returns what earlier versions of this package digested. Their records are still replayed. */
export declare function legacyRequestDigestInput(request: Incoming): Promise<Members>;
/** Returns the Host as the digest covers it, or "". An IP address chooses no account: it is that of one of several equal servers. */
export declare function hostForDigest(headers: Incoming["headers"]): string;
