package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import io.github.onced.JsonLayout.Slot;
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
    private static final int MOST_LOOKS = 64; // for each field
    private static final int MOST_VALUES = 10_000; // of one request, which may refer to itself by ids
    private static final int DEEPEST = 32;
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

    void check(Object request, Digest.Written written) {
        try {
            new Walk(written).visit(request, null, null, 0);
        } catch (ReflectiveOperationException | RuntimeException | LinkageError unreadable) {
            // The request has its digest, and a warning is not worth a failed call.
        }
    }

    private JsonLayout layoutOf(Class<?> type) {
        JsonLayout known = layouts.get(type);
        if (known != null) {
            return known;
        }
        JsonLayout layout = JsonLayout.of(type);
        if (!layout.ignored().isEmpty()) {
            warn("lacks the ignored or write-only fields " + layout.ignored() + " of " + type.getName());
        }
        layout.slots().stream().filter(Slot::twins).forEach(slot -> warnOfClass(slot.name()));
        layouts.put(type, layout);
        return layout;
    }

    private void warnOfClass(String name) {
        warn("does not show the class of " + name);
    }

    private void warn(String what) {
        log.warn("the digest of a request " + what + REMEDY);
    }

    /** Keeps only letters and digits, so that another format of a value still shows it. */
    private static StringBuilder appendEssence(StringBuilder out, String text) {
        text.codePoints()
                .filter(Character::isLetterOrDigit)
                .map(Character::toLowerCase)
                .forEach(out::appendCodePoint);
        return out;
    }

    private static StringBuilder appendEssence(StringBuilder out, JsonNode node) {
        if (node.isValueNode()) {
            return appendEssence(out, node.isPojo() ? node.toString() : node.asText());
        }
        node.fieldNames().forEachRemaining(name -> appendEssence(out, name));
        node.forEach(inner -> appendEssence(out, inner));
        return out;
    }

    private final class Walk {
        private final Digest.Written written;
        private String essence; // of the JSON, once it is needed
        private int values;

        Walk(Digest.Written written) {
            this.written = written;
        }

        /** The value is in the slot, whose object is in the outer slot. Both are null at the top of the request. */
        void visit(Object value, Slot slot, Slot outer, int depth) throws ReflectiveOperationException {
            if (value == null || depth > DEEPEST || ++values > MOST_VALUES) {
                return;
            }
            if (value instanceof String || value instanceof Number || value instanceof UUID) {
                lookFor(value, slot);
            } else if (JsonShape.of(value.getClass()).isObject()) {
                visitObject(value, slot, outer, depth);
            } else if (value instanceof Optional<?> optional) {
                visit(optional.orElse(null), slot, outer, depth + 1);
            } else if (value instanceof Object[] array) {
                visit(Arrays.asList(array), slot, outer, depth);
            } else if (value.getClass().getName().startsWith("org.hibernate.")) {
                return; // a lazy collection would be loaded
            } else if (value instanceof Map<?, ?> map) {
                visit(map.keySet(), slot, outer, depth);
                visit(map.values(), slot, outer, depth);
            } else if (value instanceof Collection<?> items) {
                for (Object item : items) {
                    visit(item, slot, outer, depth + 1);
                }
            }
        }

        private void visitObject(Object value, Slot slot, Slot outer, int depth) throws ReflectiveOperationException {
            Class<?> type = value.getClass();
            JsonLayout layout = layoutOf(type);
            if (layout.hasTwin() && depth == 0 && layout.seemsTyped()) {
                warnOfClass(type.getName());
            } else if (layout.hasTwin() && slot != null && hidesClass(slot, outer, type)) {
                warnOfClass(slot.name());
            }
            for (Slot inner : layout.slots()) {
                boolean trusted = inner.looks().get() >= MOST_LOOKS && isScalar(inner.declared());
                if (!trusted) {
                    visit(inner.field().get(value), inner, slot, depth + 1);
                }
            }
        }

        private static boolean isScalar(Class<?> type) {
            return type.isPrimitive() || type == String.class || type == BigDecimal.class;
        }

        /** The type arguments that an outer field declares have been checked with that field. */
        private static boolean hidesClass(Slot slot, Slot outer, Class<?> type) {
            boolean fixedOutside = slot.generic() && outer != null && outer.generic();
            return !slot.typed() && !slot.twins() && slot.declared() != type && !fixedOutside;
        }

        /** What only the codec can write, such as a message of Protocol Buffers, has numbers for its own use. */
        private void lookFor(Object value, Slot slot) {
            if (slot == null || slot.looks().get() >= MOST_LOOKS || written.byCodec() && value instanceof Number) {
                return;
            }
            if (value instanceof Number number && number.doubleValue() == 0) {
                return;
            }
            String text = value instanceof Number ? digitsOf(value) : value.toString();
            String wanted = appendEssence(new StringBuilder(), text).toString();
            if (wanted.isEmpty()) {
                return;
            }
            if (essence == null) {
                essence = appendEssence(new StringBuilder(), written.tree()).toString();
            }
            slot.looks().incrementAndGet();
            if (!essence.contains(wanted)) {
                warn("does not show the whole value of " + slot.name());
            }
        }

        private static String digitsOf(Object number) {
            String text = number.toString();
            int exponent = text.indexOf('E');
            String digits = (exponent < 0 ? text : text.substring(0, exponent)).replaceAll("\\D", "");
            return digits.replaceAll("^0+|0+$", "");
        }
    }
}
