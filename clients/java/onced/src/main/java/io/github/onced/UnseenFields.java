package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.lang.annotation.Annotation;
import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.net.URI;
import java.time.temporal.TemporalAccessor;
import java.time.temporal.TemporalAmount;
import java.util.Collection;
import java.util.Currency;
import java.util.Date;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/** Decides whether a field that a request's JSON lacks could tell two requests apart. */
final class UnseenFields {
    private static final List<Class<?>> DATA_TYPES = List.of(
            CharSequence.class,
            Number.class,
            Boolean.class,
            Character.class,
            Enum.class,
            UUID.class,
            TemporalAccessor.class,
            TemporalAmount.class,
            Date.class,
            Currency.class,
            Locale.class,
            URI.class,
            JsonNode.class);
    private static final Pattern CACHE = Pattern.compile("(?i)_*(cache.*|memo[ir]zed.*|.*cache|.*hashcode)");
    private static final Pattern TOOL = Pattern.compile(
            "org\\.(hibernate|springframework|slf4j)\\..*|.*(Log|Logger|Service|Repository|Mapper|Validator|Formatter)(Impl)?");

    private UnseenFields() {}

    /** Returns whether the field is set, and is no cache, tool or bookkeeping of JPA. */
    static boolean canMatter(Field field, Object value) {
        if (value == null || isBookkeeping(field)) {
            return false;
        }
        if (field.getType().isPrimitive()) {
            return !value.equals(Array.get(Array.newInstance(field.getType(), 1), 0));
        }
        return isData(value, Modifier.isTransient(field.getModifiers()), 0);
    }

    static boolean isBookkeeping(Field field) {
        return CACHE.matcher(field.getName()).matches()
                || field.getName().equals("hash") && (field.getType() == int.class || field.getType() == Integer.class)
                || field.getDeclaringClass().getName().startsWith("org.springframework.")
                || Stream.of(field.getAnnotations()).anyMatch(UnseenFields::isVersionOrInverseRelation);
    }

    private static boolean isVersionOrInverseRelation(Annotation annotation) {
        String name = annotation.annotationType().getName();
        return name.endsWith(".persistence.Version")
                || name.contains(".persistence.") && annotation.toString().matches(".*mappedBy=\"[^\"].*");
    }

    /** An object is data if it has data. In a transient field, where tools are usual, it must also have equals. */
    private static boolean isData(Object value, boolean isTransient, int depth) {
        if (value == null || depth > 4) {
            return false;
        }
        Class<?> type = JsonShape.namedClassOf(value.getClass());
        if (DATA_TYPES.stream().anyMatch(data -> data.isInstance(value))) {
            return true;
        }
        if (type.getName().startsWith("org.hibernate.")) {
            return false; // a lazy collection would be loaded
        }
        return switch (value) {
            case Optional<?> optional -> isData(optional.orElse(null), isTransient, depth + 1);
            case Map<?, ?> map -> isData(map.keySet(), isTransient, depth) || isData(map.values(), isTransient, depth);
            case Collection<?> items -> items.stream().anyMatch(item -> isData(item, isTransient, depth + 1));
            case Object[] items -> Stream.of(items).anyMatch(item -> isData(item, isTransient, depth + 1));
            default ->
                type.isArray()
                        ? Array.getLength(value) > 0
                        : JsonShape.ofClass(type).isApplicationClass()
                                && !TOOL.matcher(type.getName()).matches()
                                && (!isTransient || hasEquals(type))
                                && !JsonLayout.dataFieldsOf(type).isEmpty();
        };
    }

    private static boolean hasEquals(Class<?> type) {
        try {
            return type.getMethod("equals", Object.class).getDeclaringClass() != Object.class;
        } catch (NoSuchMethodException e) {
            return false;
        }
    }

    /** Returns whether a value can be looked for in JSON whose form is not known. */
    static boolean isSearchable(Object value) {
        return value instanceof String || value instanceof Number || value instanceof UUID;
    }

    /** Compares only letters and digits, so that another format of a value still shows it. */
    static boolean isShownIn(String lettersAndDigits, Object value) {
        String text = value instanceof Number ? significantDigits(value) : value.toString();
        return lettersAndDigits.contains(
                appendLettersAndDigits(new StringBuilder(), text).toString());
    }

    static String lettersAndDigitsOf(JsonNode node) {
        return appendLettersAndDigits(new StringBuilder(), node).toString();
    }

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

    private static String significantDigits(Object number) {
        String text = number.toString();
        int exponent = text.indexOf('E');
        String digits = (exponent < 0 ? text : text.substring(0, exponent)).replaceAll("\\D", "");
        return digits.replaceAll("^0+|0+$", "");
    }
}
