import { toUtf8 } from "../bytes.js";
import { OncedError, Refused, Uncertain } from "../errors.js";
import type { Warn } from "../warnings.js";
import { CORRELATION_HEADER, Fields, Outgoing } from "./message.js";

const PROBLEMS: Record<string, [status: number, title: string]> = {
  idempotency_key_missing: [400, "Idempotency key missing"],
  idempotency_key_invalid: [400, "Idempotency key invalid"],
  invalid_request: [400, "Invalid request"],
  caller_unknown: [401, "Caller unknown"],
  idempotency_in_flight: [409, "Attempt in flight"],
  idempotency_uncertain: [409, "Outcome uncertain"],
  idempotency_held: [409, "Idempotency key held"],
  idempotency_cancelled: [409, "Idempotency key cancelled"],
  idempotency_duplicate: [409, "Duplicate request"],
  idempotency_key_expired: [410, "Idempotency key expired"],
  request_too_large: [413, "Request too large"],
  idempotency_key_conflict: [422, "Idempotency key used for another request"],
  idempotency_other_credentials: [422, "Idempotency key used with other credentials"],
  quota_exceeded: [429, "Quota exceeded"],
  overloaded: [503, "Overloaded"],
  upgrade_needed: [503, "Upgrade needed"],
  idempotency_unavailable: [503, "Idempotency unavailable"],
};
const SHOWN_RECORD_FIELDS = ["status", "attempt", "version", "createdAt", "leaseExpiresAt", "expiresAt"]; // of a record

export const tooLarge = (limit: number): Refused => new Refused("request_too_large", `the body is larger than the ${limit} bytes that are guarded`);

export const cutBody = (): Refused => new Refused("invalid_request", "the body did not arrive completely; nothing was run");

/** Returns the response for a request that was not run. `probed`: a retry asks about an uncertain key. */
export function problemResponse(error: OncedError, warn: Warn, probed: boolean, correlationId: string): Outgoing {
  const refusal = error instanceof Refused ? error : error.cause instanceof Refused ? error.cause : undefined;
  let { code } = error, detail = refusal?.detail || error.message;
  if (!Object.hasOwn(PROBLEMS, code) || (code === "idempotency_unavailable" && refusal?.applied)) {
    // Problems between this service and the cluster are not shown to its callers.
    warn(`requests get 503, because the cluster does not serve this service: ${error.message}`, code);
    [code, detail] = ["idempotency_unavailable", "the cluster does not serve this service, whose log says why; nothing was run"];
  }
  if (error instanceof Uncertain && probed) warn(error.message, "a probe did not settle a key");
  const verdict = refusal?.verdict ?? (code === "idempotency_duplicate" ? refusal?.record?.status : undefined);
  if (code === "idempotency_duplicate" && verdict === "committed") detail += "; the request has taken effect: do not repeat it with a new key";
  const [status, title] = PROBLEMS[code];
  const retryable = status >= 429 || code === "idempotency_in_flight" || (error instanceof Uncertain && (probed || Boolean(error.redriveUntil)));
  const retryAfterMs = retryable ? refusal?.retryAfter || 1000 : undefined;
  const headers: Fields = [["Content-Type", "application/problem+json"], ["Cache-Control", "no-store"], ["Stripe-Should-Retry", String(retryable)], [CORRELATION_HEADER, correlationId]];
  if (retryAfterMs) headers.push(["Retry-After", String(Math.ceil(retryAfterMs / 1000))]);
  const body = {
    type: `https://onced.dev/problems/${code}`, title, status, detail, code, retryable,
    safeNewKey: ["idempotency_key_missing", "idempotency_key_invalid", "idempotency_cancelled"].includes(code),
    key: error.key, verdict, retryAfterMs, correlationId,
    record: refusal?.record && Object.fromEntries(Object.entries(refusal.record).filter(([name]) => SHOWN_RECORD_FIELDS.includes(name))),
    // Stripe's SDKs take a response without this member for the requested object.
    error: { type: retryable ? "api_error" : "idempotency_error", code, message: detail, status: retryable ? String(status) : undefined },
  };
  return { status, headers, body: toUtf8(JSON.stringify(body)) };
}
