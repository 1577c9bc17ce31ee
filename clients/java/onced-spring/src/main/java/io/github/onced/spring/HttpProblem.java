package io.github.onced.spring;

import io.github.onced.Failed;
import io.github.onced.NotReplayable;
import io.github.onced.NotStarted;
import io.github.onced.OncedException;
import io.github.onced.Refused;
import io.github.onced.Uncertain;
import io.github.onced.Unrecorded;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;

/**
 * What an HTTP caller is told of an error. The texts are fixed, because messages name nodes and the application's
 * exceptions.
 *
 * @param retryAfter null if the same request cannot succeed later
 * @param verdict null if it is not known how the work has ended
 */
record HttpProblem(
        String type, String code, int status, String title, String detail, Duration retryAfter, String verdict) {
    private static final Duration DEFAULT_RETRY_AFTER = Duration.ofSeconds(1);
    private static final String RETRY_ADVICE = "retry later with the same key";
    private static final String CHECK_ADVICE = "check what the first request did before you use a new key";
    private static final String DONE_ADVICE = "the request has taken effect: do not repeat it with a new key";

    private static final HttpProblem UNAVAILABLE =
            newRetryable("idempotency_unavailable", 503, "Idempotency unavailable");
    private static final HttpProblem UNCERTAIN =
            newPermanent("idempotency_uncertain", 409, "Outcome uncertain", CHECK_ADVICE);
    private static final HttpProblem DUPLICATE =
            newPermanent("idempotency_duplicate", 409, "Duplicate request", CHECK_ADVICE);
    private static final HttpProblem NOT_STARTED = newRetryable("upstream_unreachable", 502, "Upstream unreachable");

    /** The rows of internal/errcode/table.go that a guarded call can meet. Any other refusal is the service's trouble. */
    static final Map<String, HttpProblem> BY_CODE = List.of(
                    UNAVAILABLE,
                    UNCERTAIN,
                    DUPLICATE,
                    NOT_STARTED,
                    newPermanent("idempotency_key_expired", 410, "Idempotency key expired", CHECK_ADVICE),
                    newPermanent(
                            "idempotency_key_conflict",
                            422,
                            "Idempotency key used for another request",
                            "send the original request, or use a new key for this one"),
                    newPermanent(
                            "idempotency_other_credentials",
                            422,
                            "Idempotency key used with other credentials",
                            CHECK_ADVICE),
                    newPermanent("idempotency_cancelled", 409, "Idempotency key cancelled", CHECK_ADVICE),
                    newPermanent("idempotency_held", 409, "Idempotency key held", CHECK_ADVICE),
                    newRetryable("idempotency_in_flight", 409, "Attempt in flight"),
                    newRetryable("quota_exceeded", 429, "Quota exceeded"),
                    newRetryable("overloaded", 503, "Overloaded"),
                    newRetryable("upgrade_needed", 503, "Upgrade needed"))
            .stream()
            .collect(Collectors.toMap(HttpProblem::code, problem -> problem));

    private static HttpProblem newRetryable(String code, int status, String title) {
        return new HttpProblem(code, code, status, title, RETRY_ADVICE, DEFAULT_RETRY_AFTER, null);
    }

    private static HttpProblem newPermanent(String code, int status, String title, String detail) {
        return new HttpProblem(code, code, status, title, detail, null, null);
    }

    static HttpProblem fromException(OncedException error) {
        if (error instanceof Refused refused) {
            HttpProblem row = BY_CODE.getOrDefault(refused.code(), UNAVAILABLE);
            boolean hasRetryAfter = row.retryable() && !refused.retryAfter().isZero();
            return row.withStatusRetryAndVerdict(
                    row.status,
                    hasRetryAfter ? refused.retryAfter() : row.retryAfter,
                    refused.verdict().orElse(null));
        }
        if (error instanceof Uncertain uncertain) {
            int status = uncertain.token().isPresent() ? 502 : UNCERTAIN.status; // 502 for the call that ran the work
            return UNCERTAIN.withStatusRetryAndVerdict(
                    status, uncertain.redriveUntil().isPresent() ? DEFAULT_RETRY_AFTER : null, null);
        }
        if (error instanceof Unrecorded) {
            return UNCERTAIN.withStatusRetryAndVerdict(
                    502, DEFAULT_RETRY_AFTER, null); // a retry gets the outcome once the client has recorded it
        }
        if (error instanceof NotReplayable) {
            return DUPLICATE.withStatusRetryAndVerdict(DUPLICATE.status, null, "committed");
        }
        if (error instanceof Failed) {
            return new HttpProblem(
                    "failed", error.code(), 422, "Failed", "the request has failed for good", null, "failed");
        }
        return error instanceof NotStarted ? NOT_STARTED : UNAVAILABLE;
    }

    private HttpProblem withStatusRetryAndVerdict(int otherStatus, Duration otherRetryAfter, String knownVerdict) {
        String finalAdvice = "committed".equals(knownVerdict) && otherStatus == 409 ? DONE_ADVICE : detail;
        String advice = otherRetryAfter == null ? finalAdvice : RETRY_ADVICE;
        return new HttpProblem(type, code, otherStatus, title, advice, otherRetryAfter, knownVerdict);
    }

    boolean retryable() {
        return retryAfter != null;
    }
}
