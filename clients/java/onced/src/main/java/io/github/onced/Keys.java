package io.github.onced;

import java.math.BigDecimal;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.Calendar;
import java.util.Date;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.StringJoiner;
import java.util.regex.Pattern;

/** Forms keys as the other clients do. */
final class Keys {
    private static final int MAX_SENT_KEY_LENGTH = 255;
    private static final Pattern VALID = Pattern.compile("[A-Za-z0-9._:-]{8,256}");
    private static final Pattern UNPRINTABLE = Pattern.compile("[\\p{Cc}\\p{Cf}\\p{Cs}\\p{Co}\\p{Zl}\\p{Zp}\\uFFFD]");
    private static final Pattern MISSING = Pattern.compile("[\\s\\p{Z}]*(null)?");
    /** What "charge:" + id leaves if the id is missing. */
    private static final Pattern MISSING_AT_END = Pattern.compile("[\\w.-]*:\\s*|[\\w.:-]*[:_-]null");

    private static final Pattern NULL_BETWEEN_COLONS = Pattern.compile("(^|:)null(:|$)");
    private static final Pattern EMPTY_OPTIONAL =
            Pattern.compile("(^|[:/_-])Optional(Int|Long|Double)?\\.empty([:/_-]|$)");
    /** It may also be an id such as Build@3fa9c21, unless there is such a class. */
    private static final Pattern CLASS_WITHOUT_PACKAGE =
            Pattern.compile("(?:^|[:/\\[-])(\\p{Lu}\\w*)@[0-9a-f]{5,8}(?![\\w.])");

    private static final Pattern DEFAULT_TO_STRING =
            Pattern.compile("(\\[[BCDFIJSZ]|;|[.$][A-Z][\\w$]*|/0x\\p{XDigit}+)@[0-9a-f]{5,8}(?![\\w.-])");
    private static final byte[] HASH_PREFIX = "onced stored key 1\n".getBytes(StandardCharsets.UTF_8);

    private Keys() {}

    /** Returns the key as the caller means it. */
    static String validateAndJoinParts(Object... parts) {
        if (parts == null || parts.length == 0) {
            throw new IllegalArgumentException("the key is missing");
        }
        StringJoiner joined = new StringJoiner(":");
        for (int i = 0; i < parts.length; i++) {
            String text = parts[i] instanceof BigDecimal n ? n.toPlainString() : String.valueOf(parts[i]);
            String fault = whyPartIsInvalid(parts[i], text, parts.length == 1);
            if (fault != null) {
                throw new IllegalArgumentException("part " + (i + 1) + " of the key " + fault);
            }
            joined.add(text);
        }
        return joined.toString();
    }

    /** Returns the stored form of a key. */
    static String toStoredKey(String key) {
        if (VALID.matcher(key).matches()) {
            return key;
        }
        byte[] bytes = key.getBytes(StandardCharsets.UTF_8);
        ByteBuffer framed = ByteBuffer.allocate(HASH_PREFIX.length + Long.BYTES + bytes.length);
        return "sent:"
                + Digest.sha256Hex(
                        framed.put(HASH_PREFIX).putLong(bytes.length).put(bytes).array());
    }

    /** Returns as much of a key as a record keeps. */
    static String truncateOriginalKeyForRecord(String key) {
        boolean fits = key.codePointCount(0, key.length()) <= MAX_SENT_KEY_LENGTH;
        return fits ? key : key.substring(0, key.offsetByCodePoints(0, MAX_SENT_KEY_LENGTH));
    }

    private static String whyPartIsInvalid(Object part, String text, boolean whole) {
        if (part == null
                || MISSING.matcher(text).matches()
                || text.contains("null") && NULL_BETWEEN_COLONS.matcher(text).find()
                || text.contains("Optional") && EMPTY_OPTIONAL.matcher(text).find()
                || whole && MISSING_AT_END.matcher(text).matches()) {
            return "is \"" + text + "\": an id is missing, so different calls would share the key";
        }
        if (part instanceof Optional || part instanceof Set || part instanceof Map) {
            return "is an Optional, a Set or a Map: use the id in it";
        }
        // A java.sql.Date is a day, and has the same text everywhere.
        if (part instanceof Calendar
                || part instanceof Date && !part.getClass().getName().equals("java.sql.Date")) {
            return "is a Date or a Calendar, whose text depends on the machine's time zone: use an Instant or a LocalDate";
        }
        if (hasUnstableDigits(part)) {
            return "is " + text + ", a floating-point number whose text can differ between versions of Java: pass the"
                    + " text that earlier calls used as a String";
        }
        if (text.indexOf('@') >= 0
                && (text.equals(part.getClass().getName() + "@" + Integer.toHexString(part.hashCode()))
                        || DEFAULT_TO_STRING.matcher(text).find()
                        || CLASS_WITHOUT_PACKAGE.matcher(text).results().anyMatch(found -> isClass(found.group(1))))) {
            return "has an object's default text, which differs at a retry: use its id, not " + text;
        }
        return UNPRINTABLE.matcher(text).find() ? "has a character that is not printable" : null;
    }

    private static boolean isClass(String name) {
        try {
            Class.forName(name, false, Thread.currentThread().getContextClassLoader());
            return true;
        } catch (ClassNotFoundException | LinkageError none) {
            return false;
        }
    }

    /** Before Java 19, numbers outside this range could get other digits, so their stored keys would not be found. */
    private static boolean hasUnstableDigits(Object part) {
        if (!(part instanceof Double || part instanceof Float)) {
            return false;
        }
        double size = Math.abs(((Number) part).doubleValue());
        return size >= (part instanceof Float ? 0x1p24 : 0x1p53) || size > 0 && size < 1e-7;
    }

    /** Returns a key that is in its stored form already. */
    static String requireValidStoredKey(String key) {
        if (key == null || !VALID.matcher(key).matches()) {
            throw new IllegalArgumentException("\"" + key + "\" is not a stored key, which has 8 to 256 letters, digits"
                    + " and . _ : -; take it from an error, or from Call.key(...).storedKey()");
        }
        return key;
    }
}
