import { Fields } from "./message.js";
/** Returns the id that proxies and services log for a request, or a new one, which is no secret. */
export declare function readOrCreateCorrelationId(headers: Fields, keyHeader: string, identity?: string): string;
/** Reports whether an identity seems to be a credential. With the sent key, guesses of it could be tried against the stored key. */
export declare const identityLooksLikeCredential: (identity: string, headers: Fields, keyHeader: string) => boolean;
