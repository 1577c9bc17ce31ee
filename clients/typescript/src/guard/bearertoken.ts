// Reads when a request's bearer token expires. The signature is not checked: that is the service's job.
import { Fields, header } from "./message.js";

const BEARER_JWT = /^bearer +[^.,\s]*\.([\w-]+)={0,2}\.[^.,\s]*$/i; // several headers are joined with commas

/** Reports whether the request's only credential is a JWT that had expired at that time, in milliseconds since 1970. */
export function hasExpiredJwt(headers: Fields, arrivedAt: number): boolean {
  const claims = BEARER_JWT.exec(header(headers, "Authorization").trim())?.[1];
  if (!claims) return false;
  try {
    const { exp } = JSON.parse(atob(claims.replace(/-/g, "+").replace(/_/g, "/"))) as { exp?: unknown };
    return typeof exp === "number" && Number.isFinite(exp) && exp * 1000 <= arrivedAt;
  } catch {
    return false;
  }
}
