import { Expired, Failed, OncedError, Refused, Uncertain } from "onced";

/** Codes that no further delivery changes, and that do not say that the work was done. */
const FOR_A_PERSON = [
  "idempotency_uncertain", "unrecorded", "idempotency_key_conflict", "idempotency_other_credentials", "idempotency_cancelled",
  "idempotency_key_invalid", "idempotency_key_missing", "invalid_request", "request_too_large",
];

/** Sorts the error of a guarded call. An unknown one means "again", which never runs work twice. */
export function outcomeOf(error: unknown): "done" | "failed" | "again" | "person" {
  if (!(error instanceof OncedError)) return "again";
  if (error instanceof Failed) return "failed";
  if (error instanceof Expired) return error.verdict === "committed" ? "done" : error.verdict === "failed" ? "failed" : "person";
  if (error instanceof Uncertain && error.redriveUntil) return "again";
  if (error instanceof Refused && error.code === "idempotency_duplicate") return (error.verdict ?? error.record?.status) === "failed" ? "failed" : "done";
  if (error.code === "not_replayable") return "done";
  return FOR_A_PERSON.includes(error.code) ? "person" : "again";
}
