package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;

/**
 * Decides after a conflict whether the record is the call's own after all, written by an earlier version of the
 * program. It is never used on the loop.
 */
final class SecondLook {
    enum Finding {
        /** Claim the key with the record's operation and digest. */
        OWN,
        /** The same, although the record cannot tell this work from some other. */
        PROBABLY_OWN,
        /** Claim the key that the call has for this case. */
        ANOTHER_COPY,
        CONFLICT
    }

    private final Identity identity;
    private final Operations operations;
    private final String digest;
    private final FormerDigests formerDigests;

    SecondLook(Identity identity, Operations operations, String digest) {
        this.identity = identity;
        this.operations = operations;
        this.digest = digest;
        formerDigests = new FormerDigests(identity, digest);
    }

    /** Returns whether any record could be the call's own, so that it is worth reading. */
    boolean hasChance() {
        return identity.source != null || operations.hasOthers() || !formerDigests.isEmpty();
    }

    Finding at(JsonNode record) {
        String recorded = record.path("requestHash").asText();
        if (recorded.isEmpty()) {
            return Finding.CONFLICT;
        }
        String operation = record.path("operation").asText();
        if (identity.copyKey != null && operations.isOfAnotherCopy(operation)) {
            return Finding.ANOTHER_COPY;
        }
        Operations.Match match = operations.match(operation);
        if (isOfSameMessage(record) && (identity.operation == null || match != Operations.Match.OTHER)) {
            return Finding.OWN;
        }
        return switch (match) {
            case SAME -> isSameRequest(recorded, record) ? Finding.OWN : Finding.CONFLICT;
            // Without its new fields, a refund could be the capture that this operation does not tell it from.
            case VAGUE -> recorded.equals(digest) ? Finding.PROBABLY_OWN : Finding.CONFLICT;
            case OTHER -> Finding.CONFLICT;
        };
    }

    private boolean isSameRequest(String recorded, JsonNode record) {
        if (recorded.equals(digest) || formerDigests.contains(recorded)) {
            return true;
        }
        Identity.Source source = identity.source;
        return source != null
                && source.request() == identity.request
                && source.repeats().test(record.path("correlationId").asText());
    }

    private boolean isOfSameMessage(JsonNode record) {
        Identity.Source source = identity.source;
        return source != null
                && (source.inKey()
                        || source.id().equals(record.path("correlationId").asText()));
    }
}
