package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.List;
import java.util.Optional;

/**
 * Decides after a conflict whether the record is the call's own after all, written by an earlier version of the
 * program. It is never used on the loop.
 */
final class PreDeployRecordCheck {
    enum Finding {
        /** Claim the key with the record's operation and digest. */
        OWN,
        /** Claim the key that the call has for this case. */
        ANOTHER_COPY,
        CONFLICT
    }

    private final CallIdentity identity;
    private final OperationNames operations;
    private final String digest;
    private final FormerDigestSearch formerDigests;
    private final Log log;

    PreDeployRecordCheck(CallIdentity identity, OperationNames operations, String digest, Codec codec, Log log) {
        this.log = log;
        this.identity = identity;
        this.operations = operations;
        this.digest = digest;
        formerDigests = new FormerDigestSearch(identity, digest, codec);
    }

    /** Returns whether any record could be the call's own, so that it is worth reading. */
    boolean couldMatchAnyRecord() {
        return identity.source != null || operations.hasAlternativeNames() || !formerDigests.hasNoCandidates();
    }

    Finding classifyRecord(JsonNode record) {
        String recorded = record.path("requestHash").asText();
        if (recorded.isEmpty()) {
            return Finding.CONFLICT;
        }
        String operation = record.path("operation").asText();
        if (identity.copyKey != null && operations.isOfAnotherMessageCopy(operation)) {
            return Finding.ANOTHER_COPY;
        }
        OperationNames.Match match = operations.compareWithRecordedName(operation, isVersioned(record));
        if (isRecordOfSameMessage(record)
                && (identity.operation == null
                        || match != OperationNames.Match.OTHER
                        || operations.differsOnlyInVariants(operation))) {
            return Finding.OWN;
        }
        return switch (match) {
            case SAME -> matchesCurrentOrFormerDigest(recorded, record) ? Finding.OWN : Finding.CONFLICT;
            // Without its new fields, a refund could be the capture that this operation does not tell it from.
            case AMBIGUOUS ->
                recorded.equals(digest) || !isVersioned(record) && formerDigests.lacksOnlySupplement(recorded)
                        ? acceptAmbiguousRecordWithWarning(record)
                        : Finding.CONFLICT;
            case OTHER -> Finding.CONFLICT;
        };
    }

    /** Returns false for the records of 0.9.0 and before, whose digests and operations may lack a class. */
    private static boolean isVersioned(JsonNode record) {
        return record.path("digestVersion").asInt() > 0;
    }

    private Finding acceptAmbiguousRecordWithWarning(JsonNode record) {
        log.warnOnce(
                "a call of \"" + operations.nameForNewRecord()
                        + "\" has met a record that does not say which kind of work it is"
                        + " for, and takes it for its own. If other work shares such keys, check that both were done."
                        + " This ends when the records of earlier versions have expired",
                record.path("key").asText());
        return Finding.OWN;
    }

    private boolean matchesCurrentOrFormerDigest(String recorded, JsonNode record) {
        if (recorded.equals(digest)) {
            return true;
        }
        Optional<List<String>> missing = formerDigests.findOmissionsMatchingDigest(recorded, isVersioned(record));
        if (missing.isEmpty()) {
            return hasSameMessageContent(record);
        }
        boolean guessed = identity.addedFields == null && !missing.get().isEmpty();
        if (guessed && !hasSameMessageContent(record)) {
            warnOfUnlistedAddedFields(missing.get(), record);
        }
        return true;
    }

    /** Today's program can write such a record too, for a request of another class. */
    private void warnOfUnlistedAddedFields(List<String> missing, JsonNode record) {
        Object request = identity.request;
        String name = operations.nameForNewRecord().isEmpty()
                ? "a call with "
                        + (request == null
                                ? "no request"
                                : "a " + request.getClass().getName())
                : "the operation \"" + operations.nameForNewRecord() + "\"";
        log.warnOnce(
                name + " has taken a record for its own although that lacks some fields. If the request has gained"
                        + " them, name them in addedFields. If the record is that of other work, this call may have"
                        + " been skipped: check it, and give an empty addedFields, so that such calls are conflicts."
                        + " Either ends this warning",
                "the record " + record.path("key").asText() + " lacks " + missing);
    }

    private boolean hasSameMessageContent(JsonNode record) {
        CallIdentity.SourceMessage source = identity.source;
        return source != null
                && source.request() == identity.request
                && source.hasSameContent().test(record.path("correlationId").asText());
    }

    private boolean isRecordOfSameMessage(JsonNode record) {
        CallIdentity.SourceMessage source = identity.source;
        return source != null
                && (source.inKey()
                        || source.id().equals(record.path("correlationId").asText()));
    }
}
