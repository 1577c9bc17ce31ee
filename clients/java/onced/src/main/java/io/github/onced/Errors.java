package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.time.Duration;
import java.util.Set;

/** What the errors of calls mean. */
final class Errors {
    private static final Set<String> CLAIM_LOST_CODES = Set.of(
            "idempotency_uncertain",
            "idempotency_stale_token",
            "idempotency_not_found",
            "idempotency_already_settled",
            "idempotency_cancelled",
            "idempotency_held",
            "namespace_not_found",
            "namespace_retired");

    private Errors() {}

    static Refused newRefused(String code, String key, String detail, Throwable cause) {
        return Refused.newSubclassForCode(new Refused.Problem(code, key, detail, Duration.ZERO, null, false), cause);
    }

    /** Returns the code of a refusal, or "" for any other error and for none. */
    static String codeOf(Throwable error) {
        return error instanceof Refused refused ? refused.code() : "";
    }

    /** Returns what a refusal shows of the key. */
    static JsonNode keyRecordOf(Throwable error) {
        return error instanceof Refused refused ? refused.problem.record() : Json.NODES.missingNode();
    }

    /** Returns whether somebody else or nobody holds the key, or it is settled. */
    static boolean isClaimLost(Throwable error) {
        return CLAIM_LOST_CODES.contains(codeOf(error));
    }

    /** Returns whether an error says nothing about the key, so that the same call may succeed later. */
    static boolean isUnavailableOrUnauthorized(Throwable error) {
        return error instanceof Unavailable || codeOf(error).equals("unauthorized");
    }

    /** Names the type of an error, and that of its deepest cause. Their texts may have a customer's data. */
    static String errorAndRootCauseTypeNames(Throwable error) {
        Throwable root = error;
        for (int depth = 0; root.getCause() != null && depth < 100; depth++) {
            root = root.getCause();
        }
        String name = OperationNames.sanitizeAndTruncate(error.getClass().getName());
        return root.getClass() == error.getClass()
                ? name
                : name + ", caused by "
                        + OperationNames.sanitizeAndTruncate(root.getClass().getName());
    }

    static boolean isCausedBy(Throwable error, Class<? extends Throwable> type) {
        for (int depth = 0; error != null && depth < 100; depth++, error = error.getCause()) {
            if (type.isInstance(error)) {
                return true;
            }
        }
        return false;
    }
}
