import { Warn } from "../warnings.js";
import type { Policy } from "./policy.js";
/** The decodings of a request's key, and its caller's identity, which is empty if there is one caller alone. */
export interface KeyAndCaller {
    keyDecodings: string[];
    identity: string;
}
/**
 * Returns the decodings of the key's header, plain or in quotes. The first names new
 * records: the bytes as Latin-1, if that is printable. Guards in Go read them as UTF-8.
 */
export declare function keyHeaderAsLatin1AndUtf8(name: string, lines: string[]): string[];
/** Returns the identity that the caller function gives. Refuses one that names nobody. */
export declare function requireCallerIdentity(caller: () => unknown, warn: Warn): Promise<string>;
/** How a request is known to the cluster. */
export interface StoredKeys {
    key: string;
    formerKeys: string[];
    /** Each computes a credentialHash: that of a new record, then those that an existing one may have. */
    hashes: (() => Promise<string | undefined>)[];
    /** The key in another case, by the name of its record under the current rule. */
    uuidSpellings: Map<string, string>;
    keyBornMs?: number;
}
export declare function deriveKeysAndCredentialHashes(keyDecodings: string[], identity: string, policy: Policy): Promise<StoredKeys>;
