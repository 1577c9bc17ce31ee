package io.github.onced;

import io.github.onced.CallIdentity.OperationVariant;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;

/** The operation of a call, and the others under which its work may have been recorded. */
final class OperationNames {
    private static final int MAX_LENGTH = 128;
    private static final int HASH_DIGITS = 16;
    private static final String COPY_PREFIX = "copy:";
    private static final Pattern UNPRINTABLE = Pattern.compile("[^ -~]");

    /** How a recorded operation relates to a call. */
    enum Match {
        SAME,
        /** A former operation, or that of a record without a digestVersion, which lacks a variant that the call has. */
        AMBIGUOUS,
        OTHER
    }

    private final CallIdentity identity;
    private final String base;
    private final List<OperationVariant> variants = new ArrayList<>();
    private final List<OperationVariant> recordedVariants = new ArrayList<>();
    private OperationVariant absentFromUnversioned; // recorded, but not by 0.9.0

    OperationNames(CallIdentity identity) {
        this.identity = identity;
        boolean named = identity.operation != null;
        base = named ? identity.operation : identity.defaultOperation;

        variants.addAll(identity.variants);
        for (OperationVariant variant : variants) {
            if (variant.ambiguous() && !named) {
                recordedVariants.add(variant);
            }
        }

        RequestClasses classes = identity.requestClasses();
        OperationVariant byClass = classes.classNamesAsOperationVariant(identity.request);
        if (byClass != null) {
            variants.add(byClass);
        }
        if (byClass != null && byClass.ambiguous() && !(named && classes.areWarningsSuppressed())) {
            recordedVariants.add(byClass);
            absentFromUnversioned = named || classes.hasTypeInfoAtRoot(identity.request) ? byClass : null;
        }

        if (identity.copyName != null) {
            OperationVariant copy = new OperationVariant(messageCopyPrefix(), true);
            variants.add(copy);
            recordedVariants.add(copy);
        }
    }

    /** Returns the operation for a new record. It may be empty. */
    String nameForNewRecord() {
        return joinWithVariants(base, recordedVariants);
    }

    boolean hasAlternativeNames() {
        return !variants.isEmpty() || !identity.formerOperations.isEmpty();
    }

    /** The prefix comes first, so that it stays readable in an operation that is hashed. */
    private String messageCopyPrefix() {
        return COPY_PREFIX + shortHash(identity.copyName) + ":";
    }

    boolean isOfAnotherMessageCopy(String recorded) {
        return identity.copyName != null
                && recorded.startsWith(COPY_PREFIX)
                && !recorded.startsWith(messageCopyPrefix());
    }

    /** Returns whether a recorded operation is this one or a former one, for whichever class or copy of a message. */
    boolean differsOnlyInVariants(String recorded) {
        String name = recorded.replaceFirst("^" + COPY_PREFIX + "\\p{XDigit}+:", "");
        return CallIdentity.listWithItemAppended(identity.formerOperations, base).stream()
                .anyMatch(own -> name.equals(own) || name.startsWith(own + "["));
    }

    /** A record with a digestVersion that lacks a variant is that of other work, unless formerOperations names it. */
    Match compareWithRecordedName(String recorded, boolean versioned) {
        List<OperationVariant> required = new ArrayList<>(recordedVariants);
        if (!versioned) {
            required.remove(absentFromUnversioned);
        }

        Match best = Match.OTHER;
        for (int mask = 0; mask < 1 << variants.size(); mask++) {
            List<OperationVariant> chosen = new ArrayList<>();
            for (int i = 0; i < variants.size(); i++) {
                if ((mask >> i & 1) == 1) {
                    chosen.add(variants.get(i));
                }
            }
            for (String name : CallIdentity.listWithItemAppended(identity.formerOperations, base)) {
                if (joinWithVariants(name, chosen).equals(recorded)) {
                    if (chosen.containsAll(required)) {
                        return Match.SAME;
                    }
                    if (!versioned || identity.formerOperations.contains(name)) {
                        best = Match.AMBIGUOUS;
                    }
                }
            }
        }
        return best;
    }

    /** The result is a stored format. */
    static String joinWithVariants(String name, List<OperationVariant> variants) {
        if (variants.isEmpty()) {
            return sanitizeAndTruncate(name);
        }
        StringBuilder joined = new StringBuilder(name);
        for (OperationVariant variant : variants) {
            joined.insert(variant.name().startsWith(COPY_PREFIX) ? 0 : joined.length(), variant.name());
        }
        String whole = joined.toString();
        if (isShortAndPrintable(whole)) {
            return whole;
        }
        String start = UNPRINTABLE.matcher(whole).replaceAll("?");
        return start.substring(0, Math.min(start.length(), MAX_LENGTH - HASH_DIGITS - 1)) + "#" + shortHash(whole);
    }

    private static String shortHash(String text) {
        return Digest.sha256Hex(text.getBytes(StandardCharsets.UTF_8)).substring(0, HASH_DIGITS);
    }

    static String sanitizeAndTruncate(String name) {
        String printable =
                isShortAndPrintable(name) ? name : UNPRINTABLE.matcher(name).replaceAll("?");
        return printable.substring(Math.max(0, printable.length() - MAX_LENGTH));
    }

    static boolean isShortAndPrintable(String text) {
        return text.length() <= MAX_LENGTH && !UNPRINTABLE.matcher(text).find();
    }
}
