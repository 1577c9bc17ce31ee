import { Fields } from "./message.js";
/** Reports whether the request's only credential is a JWT that had expired at that time, in milliseconds since 1970. */
export declare function hasExpiredJwt(headers: Fields, arrivedAt: number): boolean;
