package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.time.Duration;
import java.util.Optional;

/** Nothing ran. {@link #code} is the reason, as in the API's list of errors. */
public class Refused extends OncedException {
    private static final long serialVersionUID = 1L;

    /** What the cluster said. Only the code is always there. */
    record Problem(
            String code,
            String key,
            String detail,
            Duration retryAfter,
            String verdict,
            boolean maybeApplied,
            JsonNode record) {
        Problem(String code, String key, String detail, Duration retryAfter, String verdict, boolean maybeApplied) {
            this(code, key, detail, retryAfter, verdict, maybeApplied, Json.NODES.missingNode());
        }
    }

    private final Duration retryAfter;
    private final String verdict;
    final transient Problem problem;

    Refused(Problem p, Throwable cause) {
        super(p.code(), p.key(), p.detail().isEmpty() ? p.code() : p.code() + ": " + p.detail(), cause);
        this.retryAfter = p.retryAfter();
        this.verdict = p.verdict();
        this.problem = p;
    }

    static Refused newSubclassForCode(Problem p, Throwable cause) {
        return switch (p.code()) {
            case "idempotency_in_flight" -> new InFlight(p, cause);
            case "idempotency_key_conflict" -> new Conflict(p, cause);
            case "idempotency_key_expired" -> new Expired(p, cause);
            case "idempotency_unavailable", "overloaded", "internal", "wrong_cluster" -> new Unavailable(p, cause);
            default -> new Refused(p, cause);
        };
    }

    /** Returns how long to wait before the next call. It is zero if the cluster did not say. */
    public Duration retryAfter() {
        return retryAfter;
    }

    /** Returns how the work of an expired or duplicate key had ended, if that is known: "committed" or "failed". */
    public Optional<String> verdict() {
        return Optional.ofNullable(verdict);
    }
}
