package io.github.onced;

import io.github.onced.CallIdentity.Variant;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;

/** The operation of a call, and the others under which its work may have been recorded. */
final class OperationNames {
    private static final int LONGEST = 128;
    private static final int HASH_DIGITS = 16;
    private static final String COPY = "copy:";
    private static final Pattern UNPRINTABLE = Pattern.compile("[^ -~]");

    /** How a recorded operation relates to a call. */
    enum Match {
        SAME,
        /** It is the call's, from a time when that was not told from other work. */
        VAGUE,
        OTHER
    }

    private final CallIdentity identity;
    private final String base;
    private final List<Variant> variants = new ArrayList<>();
    private final List<Variant> used = new ArrayList<>();

    OperationNames(CallIdentity identity, Log log) {
        this.identity = identity;
        boolean named = identity.operation != null;
        base = named ? identity.operation : identity.defaultOperation;
        variants.addAll(identity.variants);
        RequestClasses classes =
                identity.classes == null ? new RequestClasses(identity.request, null, false) : identity.classes;
        Variant byClass = classes.variant(identity.request);
        if (byClass != null) {
            variants.add(byClass);
        }
        if (named && byClass != null && byClass.ambiguous() && !classes.areSuppressed()) {
            log.warn(
                    "the operation \"" + base + "\" does not tell a request from one of another class with the same"
                            + " fields, which would be skipped as a duplicate: move the operation to"
                            + " formerOperations, so that the class becomes part of it. If the key or the operation has the"
                            + " kind of request, end this warning with @SuppressDigestWarning on the class",
                    byClass.name());
        }
        for (Variant variant : variants) {
            if (variant.ambiguous() && !named) {
                used.add(variant);
            }
        }
        if (identity.copy != null) {
            Variant copy = new Variant(copyPrefix(), true);
            variants.add(copy);
            used.add(copy);
        }
    }

    /** Returns the operation for a new record. It may be empty. */
    String current() {
        return compose(base, used);
    }

    boolean hasOthers() {
        return !variants.isEmpty() || !identity.formerOperations.isEmpty();
    }

    /** It begins the operation, so that it can be read even in one that is hashed. */
    private String copyPrefix() {
        return COPY + hash(identity.copy) + ":";
    }

    boolean isOfAnotherCopy(String recorded) {
        return identity.copy != null && recorded.startsWith(COPY) && !recorded.startsWith(copyPrefix());
    }

    Match match(String recorded) {
        Match best = Match.OTHER;
        for (int mask = 0; mask < 1 << variants.size(); mask++) {
            List<Variant> chosen = new ArrayList<>();
            for (int i = 0; i < variants.size(); i++) {
                if ((mask >> i & 1) == 1) {
                    chosen.add(variants.get(i));
                }
            }
            for (String name : CallIdentity.plus(identity.formerOperations, base)) {
                if (compose(name, chosen).equals(recorded)) {
                    if (chosen.containsAll(used)) {
                        return Match.SAME;
                    }
                    best = Match.VAGUE;
                }
            }
        }
        return best;
    }

    /** The result is a stored format. */
    private static String compose(String name, List<Variant> variants) {
        if (variants.isEmpty()) {
            return shortened(name);
        }
        StringBuilder joined = new StringBuilder(name);
        for (Variant variant : variants) {
            joined.insert(variant.name().startsWith(COPY) ? 0 : joined.length(), variant.name());
        }
        String whole = joined.toString();
        if (fits(whole)) {
            return whole;
        }
        String start = UNPRINTABLE.matcher(whole).replaceAll("?");
        return start.substring(0, Math.min(start.length(), LONGEST - HASH_DIGITS - 1)) + "#" + hash(whole);
    }

    private static String hash(String text) {
        return Digest.sha256(text.getBytes(StandardCharsets.UTF_8)).substring(0, HASH_DIGITS);
    }

    static String shortened(String name) {
        String printable = fits(name) ? name : UNPRINTABLE.matcher(name).replaceAll("?");
        return printable.substring(Math.max(0, printable.length() - LONGEST));
    }

    static boolean fits(String text) {
        return text.length() <= LONGEST && !UNPRINTABLE.matcher(text).find();
    }
}
