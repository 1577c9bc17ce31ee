package io.github.onced.spring.kafka;

import io.github.onced.NotReplayable;
import io.github.onced.NotStarted;
import io.github.onced.OncedException;
import io.github.onced.Refused;
import io.github.onced.Unavailable;
import io.github.onced.Uncertain;
import io.github.onced.Unrecorded;
import java.util.Set;

/** What becomes of a record whose guarded call has thrown. */
enum FailedRecordAction {
    /** The work was done earlier, and only its result is gone. */
    DONE,
    /** The error passes with time, or an operator fixes it for all records at once. */
    WAIT,
    /** The work did not start. That may pass, or be the fault of this record. */
    RETRY,
    /** An operator must look at this record. */
    DEAD_LETTER;

    private static final Set<String> RECORD_SPECIFIC_CODES = Set.of(
            "idempotency_key_expired",
            "idempotency_duplicate",
            "idempotency_uncertain",
            "idempotency_key_conflict",
            "idempotency_other_credentials",
            "idempotency_cancelled",
            "idempotency_key_missing",
            "idempotency_key_invalid",
            "invalid_request",
            "request_too_large");

    static FailedRecordAction forError(OncedException error) {
        if (error instanceof NotReplayable) {
            return DONE;
        }
        if (error instanceof NotStarted) {
            return RETRY;
        }
        if (error instanceof Uncertain uncertain) {
            return uncertain.redriveUntil().isPresent() ? WAIT : DEAD_LETTER;
        }

        if (error instanceof Unrecorded unrecorded) {
            Throwable why = unrecorded.getCause();
            boolean redriven = unrecorded.redriveUntil().isPresent()
                    && why instanceof Refused refused
                    && refused.code().equals("idempotency_stale_token");
            // After any other refusal of the outcome the key may be free, and the work would run again.
            return redriven || why instanceof Unavailable || why instanceof NotStarted ? WAIT : DEAD_LETTER;
        }

        if (error instanceof Refused refused) {
            if (refused.code().equals("key_used_twice")) {
                return RETRY; // a listener that repeats itself after an error gets its replay in the next delivery
            }
            if (!RECORD_SPECIFIC_CODES.contains(refused.code())) {
                return WAIT; // in flight, unavailable, held, full, not allowed, or a code of a later version
            }
            boolean settled = refused.code().equals("idempotency_key_expired")
                    || refused.code().equals("idempotency_duplicate");
            return settled && refused.verdict().orElse("").equals("committed") ? DONE : DEAD_LETTER;
        }

        return DEAD_LETTER; // it has failed
    }
}
