package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import io.github.onced.ResultFields.ContentField;
import java.lang.reflect.Array;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.net.URL;
import java.sql.Timestamp;
import java.time.temporal.Temporal;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Calendar;
import java.util.Collection;
import java.util.Comparator;
import java.util.Date;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.SortedMap;
import java.util.SortedSet;
import java.util.function.Predicate;

/**
 * Compares one result with its replay, by content. It reads fields, because a field that is never written is missing
 * from any JSON. Another type with the same content is no loss, and neither is null in place of something empty.
 */
final class ReplayComparison {
    private final Codec codec;
    private final ResultFields fields;
    private final Map<Object, Object> visited = new IdentityHashMap<>();
    private boolean comparesTimes = true;
    private boolean converted;
    private String place;

    ReplayComparison(Codec codec, ResultFields fields) {
        this.codec = codec;
        this.fields = fields;
    }

    /** Returns whether the replay has all the content of the result. */
    boolean keepsContent(Object result, Object replay) {
        try {
            if (same(result, replay, ResultFields.NOTHING_EXCLUDED)) {
                return true;
            }
            // A getter may fill a cache, and the result's getters have been called.
            jsonOf(replay);
            visited.clear();
            return same(result, replay, ResultFields.NOTHING_EXCLUDED);
        } catch (RuntimeException | StackOverflowError unreadable) { // as a lazy collection of JPA is
            return haveSameJson(result, replay);
        }
    }

    /** Returns whether a part of the replay has the same content in another form. */
    boolean hasConversion() {
        return converted;
    }

    /** Names the field that differs, or is empty. It has no data. */
    String placeOfLoss() {
        return place == null ? "" : "at " + place;
    }

    private boolean same(Object a, Object b, Predicate<String> excluded) {
        if (a == b || a instanceof String && a.equals(b)) {
            return true;
        }
        place = null;
        if (a == null || b == null) {
            return convertedIf(isEmpty(a) && (isEmpty(b) || a == null && isBlankObject(b)));
        }
        if (a instanceof Optional<?> x) {
            converted |= !(b instanceof Optional);
            return same(x.orElse(null), b instanceof Optional<?> y ? y.orElse(null) : b, excluded);
        }
        if (a instanceof Number x && b instanceof Number y && isPlainNumber(x) && isPlainNumber(y)) {
            return x.equals(y) || convertedIf(sameNumber(x, y));
        }
        if (a instanceof Temporal || a instanceof Date || a instanceof Calendar) {
            return isPlainData(b) ? convertedIf(true) : !comparesTimes || sameTime(a, b);
        }

        if (a instanceof Map<?, ?> x && b instanceof Map<?, ?> y) {
            return sameEntries(x, y, excluded) && sameFieldsBesideItems(a, b);
        }
        if (isSequence(a) && isSequence(b)) {
            converted |= a instanceof List != b instanceof List;
            return sameItems(a, b, excluded) && sameFieldsBesideItems(a, b);
        }
        if (a.getClass() != b.getClass()) {
            return convertedIf(sameInAnotherClass(a, b));
        }
        return sameObject(a, b, excluded);
    }

    private boolean convertedIf(boolean same) {
        converted |= same;
        return same;
    }

    private static boolean isEmpty(Object value) {
        return switch (value) {
            case null -> true;
            case String text -> text.isEmpty();
            case Optional<?> optional -> optional.isEmpty();
            case Collection<?> items -> items.isEmpty();
            case Map<?, ?> entries -> entries.isEmpty();
            default ->
                value.getClass().isArray()
                        ? Array.getLength(value) == 0
                        : isTreeOfJackson(value) && value.toString().equals("null");
        };
    }

    /** A property with JsonUnwrapped that was null is read as such an object. */
    private boolean isBlankObject(Object value) {
        JsonNode json = jsonOf(value);
        return json.isObject() && contentAsText(json).isEmpty();
    }

    private static boolean isTreeOfJackson(Object value) {
        return value instanceof JsonNode || value.getClass().getName().startsWith("tools.jackson.databind.node.");
    }

    /** Returns whether this is what JSON becomes where no class is declared. */
    private static boolean isPlainData(Object value) {
        return value instanceof String
                || value instanceof Number
                || value instanceof Boolean
                || value instanceof Map
                || value instanceof List;
    }

    private static boolean isPlainNumber(Number number) {
        return ResultFields.isOfJdk(number.getClass());
    }

    private static boolean sameNumber(Number a, Number b) {
        if (a instanceof BigDecimal x && b instanceof BigDecimal y && y.scale() < x.scale()) {
            return false;
        }
        return a.toString().equals(b.toString())
                || Double.isFinite(a.doubleValue())
                        && Double.isFinite(b.doubleValue())
                        && new BigDecimal(a.toString()).compareTo(new BigDecimal(b.toString())) == 0;
    }

    private boolean sameTime(Object a, Object b) {
        if (a instanceof Calendar x && b instanceof Calendar y) {
            return x.compareTo(y) == 0 && x.getTimeZone().hasSameRules(y.getTimeZone());
        }
        if (a instanceof Date x && b instanceof Date y) {
            converted |= a.getClass() != b.getClass();
            boolean dayOrClock = a instanceof java.sql.Date || a instanceof java.sql.Time;
            return x.getTime() == y.getTime() && nanosBeyondMillis(x) == nanosBeyondMillis(y)
                    || dayOrClock && a.toString().equals(b.toString());
        }
        return a.equals(b);
    }

    private static int nanosBeyondMillis(Date date) {
        return date instanceof Timestamp stamp ? stamp.getNanos() % 1_000_000 : 0;
    }

    private boolean sameEntries(Map<?, ?> a, Map<?, ?> b, Predicate<String> excluded) {
        if (a instanceof SortedMap && b instanceof SortedMap && !sameInOrder(a.keySet(), b.keySet(), excluded)) {
            return false;
        }

        Map<Object, Object> rest = new LinkedHashMap<>(b);
        List<Map.Entry<?, ?>> withOtherKeys = new ArrayList<>();
        for (Map.Entry<?, ?> entry : a.entrySet()) {
            Object key = rest.containsKey(entry.getKey()) ? entry.getKey() : String.valueOf(entry.getKey());
            converted |= key != entry.getKey();
            if (rest.containsKey(key)) {
                if (!same(entry.getValue(), rest.remove(key), excluded)) {
                    return false;
                }
            } else if (!(entry.getKey() instanceof String name && (isEmpty(entry.getValue()) || excluded.test(name)))) {
                withOtherKeys.add(entry);
            }
        }

        return sameInOrder(withOtherKeys.stream().map(Map.Entry::getKey).toList(), rest.keySet(), excluded)
                && sameInOrder(withOtherKeys.stream().map(Map.Entry::getValue).toList(), rest.values(), excluded);
    }

    private static boolean isSequence(Object value) {
        return value instanceof Collection || value instanceof Object[];
    }

    private boolean sameItems(Object a, Object b, Predicate<String> excluded) {
        Collection<?> x = a instanceof Object[] array ? Arrays.asList(array) : (Collection<?>) a;
        Collection<?> y = b instanceof Object[] array ? Arrays.asList(array) : (Collection<?>) b;
        boolean unordered = b instanceof Set && !(b instanceof SortedSet);
        return sameInOrder(x, y, excluded) || unordered && sameInOrder(sortedByJson(x), sortedByJson(y), excluded);
    }

    private boolean sameInOrder(Collection<?> a, Collection<?> b, Predicate<String> excluded) {
        if (a.size() != b.size()) {
            return false;
        }
        Iterator<?> others = b.iterator();
        for (Object item : a) {
            if (!same(item, others.next(), excluded)) {
                return false;
            }
        }
        return true;
    }

    private List<Object> sortedByJson(Collection<?> items) {
        Map<Object, String> texts = new IdentityHashMap<>();
        items.forEach(item -> texts.put(item, contentAsText(jsonOf(item))));
        List<Object> sorted = new ArrayList<>(items);
        sorted.sort(Comparator.comparing(texts::get));
        return sorted;
    }

    /** A class that extends ArrayList or HashMap is written without its own fields. */
    private boolean sameFieldsBesideItems(Object a, Object b) {
        Class<?> type = a.getClass();
        if (type != b.getClass() || type.isArray() || ResultFields.isOfJdk(type)) {
            return true;
        }
        Class<?> base = type;
        while (!ResultFields.isOfJdk(base)) {
            base = base.getSuperclass();
        }
        boolean itemsAreInItsFields = base == Object.class || Modifier.isAbstract(base.getModifiers());
        return itemsAreInItsFields || sameFields(a, b, ResultFields.NOTHING_EXCLUDED);
    }

    private boolean sameObject(Object a, Object b, Predicate<String> excluded) {
        Class<?> type = a.getClass();
        if (Lazy.isLazy(type) || a instanceof URL) { // its equals would look up the host
            return !(a instanceof URL) || a.toString().equals(b.toString());
        }
        if (a instanceof Enum || type.isArray()) {
            return Objects.deepEquals(a, b);
        }
        if (ResultFields.isOfJdk(type) || isTreeOfJackson(a)) {
            return a.equals(b) || (isTreeOfJackson(a) || !hasOwnEquals(type)) && haveSameJson(a, b);
        }

        if (visited.put(a, b) == b) {
            return true;
        }
        // With equals, an author says that a field does not count. That cannot hold for one that is written.
        boolean same = sameFields(a, b, excluded)
                ? !fields.layoutOf(type).hasClosedFields() || haveSameJson(a, b)
                : !type.isRecord() && a.equals(b) && haveSameJson(a, b);
        if (!same) {
            visited.remove(a);
        }
        return same;
    }

    private static boolean hasOwnEquals(Class<?> type) {
        try {
            return type.getMethod("equals", Object.class).getDeclaringClass() != Object.class;
        } catch (NoSuchMethodException e) {
            throw new IllegalStateException(e);
        }
    }

    private boolean sameFields(Object a, Object b, Predicate<String> excluded) {
        for (ContentField field : fields.layoutOf(a.getClass()).fields()) {
            if (!excluded.test(field.jsonName()) && !same(field.valueIn(a), field.valueIn(b), field.excludedInside())) {
                place = Objects.requireNonNullElse(
                        place, a.getClass().getName() + "." + field.field().getName());
                return false;
            }
        }
        return true;
    }

    /** The replay is plain data, or has the class that was declared in place of a subclass. */
    private boolean sameInAnotherClass(Object a, Object b) {
        if (Lazy.isLazy(a.getClass()) || b instanceof Enum) {
            return false;
        }
        if (isPlainData(b) && !(b instanceof Map || b instanceof List) && ResultFields.isOfJdk(a.getClass())) {
            return true;
        }
        JsonNode written = jsonOf(a);
        // Plain data has all that was written, unless its numbers are doubles.
        boolean keepsWritten = isPlainData(b)
                ? b instanceof String || longNumbersIn(jsonOf(b)).containsAll(longNumbersIn(written))
                : contentAsText(written).equals(contentAsText(jsonOf(b)));
        return keepsWritten && !hasUnwrittenContent(a, written, !isPlainData(b));
    }

    /** Reads the JSON as the value's own class. If that gives other fields and the same JSON, the JSON lacks them. */
    private boolean hasUnwrittenContent(Object value, JsonNode written, boolean withTimes) {
        if (!JsonShape.ofClass(value.getClass()).isApplicationClass()) {
            return false;
        }
        Object own;
        try {
            own = codec.decode(written.toString(), value.getClass());
        } catch (Exception noConstructor) {
            return false;
        }
        if (own == null || own.getClass() != value.getClass()) {
            return false;
        }

        // As plain data, a time is the text that the mapper gives it everywhere.
        ReplayComparison inner = new ReplayComparison(codec, fields);
        inner.comparesTimes = comparesTimes && withTimes;
        boolean lost = !inner.keepsContent(value, own) && haveSameJson(value, own);
        place = inner.place;
        return lost;
    }

    private JsonNode jsonOf(Object value) {
        try {
            return Json.read(codec.encode(value));
        } catch (Exception | StackOverflowError unwritable) {
            return Json.NODES.missingNode();
        }
    }

    private boolean haveSameJson(Object a, Object b) {
        return contentAsText(jsonOf(a)).equals(contentAsText(jsonOf(b)));
    }

    /** Leaves out what a conversion may change: the order of items, empty members, and the form of numbers. */
    private static String contentAsText(JsonNode node) {
        List<String> parts = new ArrayList<>();
        if (node.isObject()) {
            for (Map.Entry<String, JsonNode> member : node.properties()) {
                String text = contentAsText(member.getValue());
                if (!text.isEmpty()) {
                    parts.add(Json.NODES.textNode(member.getKey()) + ":" + text);
                }
            }
        } else if (node.isArray()) {
            node.forEach(item -> parts.add(contentAsText(item)));
        } else if (isNumber(node)) {
            return numberOf(node).toString();
        } else {
            return node.isNull() || node.asText().isEmpty() ? "" : node.toString();
        }
        parts.sort(null);
        return parts.isEmpty() ? "" : parts.toString();
    }

    /** {@link Json#read} keeps some numbers as raw text. */
    private static boolean isNumber(JsonNode node) {
        return node.isNumber() || node.isPojo();
    }

    private static BigDecimal numberOf(JsonNode node) {
        return new BigDecimal(node.toString()).stripTrailingZeros();
    }

    private static Set<BigDecimal> longNumbersIn(JsonNode node) {
        Set<BigDecimal> numbers = new HashSet<>();
        if (isNumber(node) && numberOf(node).precision() > Json.DIGITS_OF_DOUBLE) {
            numbers.add(numberOf(node));
        }
        node.forEach(inner -> numbers.addAll(longNumbersIn(inner)));
        return numbers;
    }
}
