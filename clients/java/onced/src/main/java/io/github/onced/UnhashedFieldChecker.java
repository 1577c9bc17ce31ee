package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import io.github.onced.JsonLayout.WrittenField;
import java.math.BigDecimal;
import java.util.Arrays;
import java.util.Collection;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Warns of what a request has and its digest lacks. It reads fields, calls no getter, and changes nothing. A getter or a
 * serializer can mask a field, so the first values of each are looked for in the request's JSON.
 */
final class UnhashedFieldChecker {
    private static final int MAX_CHECKS = 64; // for each field
    private static final int MAX_VALUES = 10_000; // of one request, which may refer to itself by ids
    private static final int MAX_DEPTH = 32;
    private static final String REMEDY =
            ", so a request that differs only there passes for a duplicate. If that counts,"
                    + " name it in the request, as in List.of(transfer, transfer.iban()), and keep today's form as"
                    + " formerRequest. Then, or if it does not count, end this warning with @SuppressDigestWarning on the field"
                    + " or its class";

    private final Log log;
    private final Map<Class<?>, JsonLayout> layouts = new ConcurrentHashMap<>();

    UnhashedFieldChecker(Log log) {
        this.log = log;
    }

    void warnOfUnhashedFields(Object request, Digest.RequestJson written) {
        try {
            new RequestWalker(written).visit(request, null, null, 0);
        } catch (ReflectiveOperationException | RuntimeException | LinkageError unreadable) {
            // The request has its digest, and a warning is not worth a failed call.
        }
    }

    private JsonLayout loadLayoutAndWarnOnce(Class<?> type) {
        JsonLayout known = layouts.get(type);
        if (known != null) {
            return known;
        }
        JsonLayout layout = JsonLayout.introspectClass(type);
        if (!layout.ignored().isEmpty()) {
            warnOfDigestGap("lacks the ignored or write-only fields " + layout.ignored() + " of " + type.getName());
        }
        layout.writtenFields().stream()
                .filter(WrittenField::hasSubtypesWithSameJson)
                .forEach(field -> warnThatDigestLacksClassName(field.qualifiedName()));
        layouts.put(type, layout);
        return layout;
    }

    private void warnThatDigestLacksClassName(String name) {
        warnOfDigestGap("does not show the class of " + name);
    }

    private void warnOfDigestGap(String what) {
        log.warnOnce("the digest of a request " + what + REMEDY);
    }

    /** Keeps only letters and digits, so that another format of a value still shows it. */
    private static StringBuilder appendLettersAndDigits(StringBuilder out, String text) {
        text.codePoints()
                .filter(Character::isLetterOrDigit)
                .map(Character::toLowerCase)
                .forEach(out::appendCodePoint);
        return out;
    }

    private static StringBuilder appendLettersAndDigits(StringBuilder out, JsonNode node) {
        if (node.isValueNode()) {
            return appendLettersAndDigits(out, node.isPojo() ? node.toString() : node.asText());
        }
        node.fieldNames().forEachRemaining(name -> appendLettersAndDigits(out, name));
        node.forEach(inner -> appendLettersAndDigits(out, inner));
        return out;
    }

    private final class RequestWalker {
        private final Digest.RequestJson requestJson;
        private String lettersAndDigits; // of the JSON, once it is needed
        private int visitedValues;

        RequestWalker(Digest.RequestJson requestJson) {
            this.requestJson = requestJson;
        }

        /** The value is in the field, whose object is in the outer field. Both are null at the top of the request. */
        void visit(Object value, WrittenField field, WrittenField outer, int depth)
                throws ReflectiveOperationException {
            if (value == null || depth > MAX_DEPTH || ++visitedValues > MAX_VALUES) {
                return;
            }
            if (value instanceof String || value instanceof Number || value instanceof UUID) {
                warnIfMissingFromJson(value, field);
            } else if (JsonShape.ofClass(value.getClass()).isApplicationClass()) {
                visitObject(value, field, outer, depth);
            } else if (value instanceof Optional<?> optional) {
                visit(optional.orElse(null), field, outer, depth + 1);
            } else if (value instanceof Object[] array) {
                visit(Arrays.asList(array), field, outer, depth);
            } else if (value.getClass().getName().startsWith("org.hibernate.")) {
                return; // a lazy collection would be loaded
            } else if (value instanceof Map<?, ?> map) {
                visit(map.keySet(), field, outer, depth);
                visit(map.values(), field, outer, depth);
            } else if (value instanceof Collection<?> items) {
                for (Object item : items) {
                    visit(item, field, outer, depth + 1);
                }
            }
        }

        private void visitObject(Object value, WrittenField field, WrittenField outer, int depth)
                throws ReflectiveOperationException {
            Class<?> type = value.getClass();
            JsonLayout layout = loadLayoutAndWarnOnce(type);
            if (layout.hasLookalike() && depth == 0 && layout.hasTypeInfoWithoutId()) {
                warnThatDigestLacksClassName(type.getName());
            } else if (layout.hasLookalike() && field != null && isClassMissingFromJson(field, outer, type)) {
                warnThatDigestLacksClassName(field.qualifiedName());
            }
            for (WrittenField inner : layout.writtenFields()) {
                boolean trusted = inner.checkCount().get() >= MAX_CHECKS && isScalar(inner.declared());
                if (!trusted) {
                    visit(inner.field().get(value), inner, field, depth + 1);
                }
            }
        }

        private static boolean isScalar(Class<?> type) {
            return type.isPrimitive() || type == String.class || type == BigDecimal.class;
        }

        /** The type arguments that an outer field declares have been checked with that field. */
        private static boolean isClassMissingFromJson(WrittenField field, WrittenField outer, Class<?> type) {
            boolean fixedOutside = field.generic() && outer != null && outer.generic();
            return !field.hasTypeId() && !field.hasSubtypesWithSameJson() && field.declared() != type && !fixedOutside;
        }

        /** Skips numbers if the codec wrote the request: a message of Protocol Buffers has internal ones. */
        private void warnIfMissingFromJson(Object value, WrittenField field) {
            if (field == null
                    || field.checkCount().get() >= MAX_CHECKS
                    || requestJson.byCodec() && value instanceof Number) {
                return;
            }
            if (value instanceof Number number && number.doubleValue() == 0) {
                return;
            }
            String text = value instanceof Number ? significantDigits(value) : value.toString();
            String wanted = appendLettersAndDigits(new StringBuilder(), text).toString();
            if (wanted.isEmpty()) {
                return;
            }
            if (lettersAndDigits == null) {
                lettersAndDigits = appendLettersAndDigits(new StringBuilder(), requestJson.tree())
                        .toString();
            }
            field.checkCount().incrementAndGet();
            if (!lettersAndDigits.contains(wanted)) {
                warnOfDigestGap("does not show the whole value of " + field.qualifiedName());
            }
        }

        private static String significantDigits(Object number) {
            String text = number.toString();
            int exponent = text.indexOf('E');
            String digits = (exponent < 0 ? text : text.substring(0, exponent)).replaceAll("\\D", "");
            return digits.replaceAll("^0+|0+$", "");
        }
    }
}
