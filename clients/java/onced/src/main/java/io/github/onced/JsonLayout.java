package io.github.onced;

import com.fasterxml.jackson.annotation.JsonBackReference;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.introspect.AnnotatedClass;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TreeSet;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Compares the fields of a class with what Jackson is told to write of it.
 *
 * @param ignored the names of the fields that are not written
 * @param writtenFields the other fields
 * @param hasLookalike whether another class below its sealed supertypes could have the same JSON
 * @param hasTypeInfoWithoutId whether it has {@code @JsonTypeInfo}, but of a kind that writes no type id
 */
record JsonLayout(
        List<String> ignored, List<WrittenField> writtenFields, boolean hasLookalike, boolean hasTypeInfoWithoutId) {
    /**
     * A field that is meant to be written.
     *
     * @param declared its class, or that of its items
     * @param generic whether its type is not just a class
     * @param hasTypeId whether a type id is written with its value
     * @param hasSubtypesWithSameJson whether its type names a sealed type with lookalike subtypes, and no type id
     * @param checkCount how many of its values have been looked for in a request's JSON
     */
    record WrittenField(
            Field field,
            Class<?> declared,
            boolean generic,
            boolean hasTypeId,
            boolean hasSubtypesWithSameJson,
            AtomicInteger checkCount) {
        String qualifiedName() {
            return field.getDeclaringClass().getName() + "." + field.getName();
        }
    }

    private static final int MAX_DEPTH = 8;

    static JsonLayout introspectClass(Class<?> type) {
        if (JsonShape.isDigestWarningSuppressed(type)) {
            return new JsonLayout(List.of(), List.of(), false, false);
        }

        Map<String, BeanPropertyDefinition> written = new HashMap<>();
        boolean known = true;
        boolean hasAnyGetter = false;
        try {
            BeanDescription bean = Digest.introspectClass(type);
            hasAnyGetter = bean.findAnyGetter() != null;
            bean.findProperties().stream()
                    .filter(property -> property.couldSerialize() && !isIgnored(property, bean.getClassInfo()))
                    .forEach(property -> written.put(lowerCase(property.getInternalName()), property));
        } catch (RuntimeException unreadable) {
            known = false; // the codec writes it
        }

        TreeSet<String> ignored = new TreeSet<>();
        List<WrittenField> writtenFields = new ArrayList<>();
        for (Field field : dataFieldsOf(type)) {
            BeanPropertyDefinition property = written.get(lowerCase(field.getName()));
            boolean entries = hasAnyGetter && Map.class.isAssignableFrom(field.getType());
            if (property == null && known && !entries) {
                ignored.add(field.getName());
            } else if (canHoldTextNumberOrObject(field.getType()) && field.trySetAccessible()) {
                writtenFields.add(newWrittenField(field, property));
            }
        }

        boolean hasTypeInfoWithoutId = JsonShape.ofClass(type).hasTypeInfo() && !writesTypeId(type);
        return new JsonLayout(List.copyOf(ignored), writtenFields, hasSiblingWithSameJson(type), hasTypeInfoWithoutId);
    }

    /** Returns whether a field of this type can hold a text, a number or an object. */
    private static boolean canHoldTextNumberOrObject(Class<?> type) {
        return type != boolean.class && !type.isEnum() && !type.getName().startsWith("java.time.");
    }

    private static String lowerCase(String name) {
        return name.toLowerCase(Locale.ROOT);
    }

    private static boolean isIgnored(BeanPropertyDefinition property, AnnotatedClass type) {
        JsonIgnoreProperties ignored = type.getAnnotation(JsonIgnoreProperties.class);
        JsonIncludeProperties included = type.getAnnotation(JsonIncludeProperties.class);
        return ignored != null
                        && !ignored.allowGetters()
                        && List.of(ignored.value()).contains(property.getName())
                || included != null && !List.of(included.value()).contains(property.getName());
    }

    /** A transient field is by its declaration no part of the value, and a back reference only points to its owner. */
    private static List<Field> dataFieldsOf(Class<?> type) {
        List<Field> fields = new ArrayList<>();
        for (Class<?> owner = type;
                owner != null && JsonShape.ofClass(owner).isApplicationClass();
                owner = owner.getSuperclass()) {
            if (!JsonShape.isDigestWarningSuppressed(owner)) {
                fields.addAll(List.of(owner.getDeclaredFields()));
            }
        }
        fields.removeIf(field -> Modifier.isStatic(field.getModifiers())
                || Modifier.isTransient(field.getModifiers())
                || field.getName().contains("$")
                || field.isAnnotationPresent(JsonBackReference.class)
                || field.isAnnotationPresent(SuppressDigestWarning.class));
        return fields;
    }

    private static WrittenField newWrittenField(Field field, BeanPropertyDefinition property) {
        JavaType type = Digest.MAPPER.constructType(field.getGenericType());
        JavaType item = type;
        for (int depth = 0; depth < MAX_DEPTH && item.getContentType() != null; depth++) {
            item = item.getContentType();
        }
        boolean annotated =
                property != null && writesTypeId(property.getAccessor().getAnnotation(JsonTypeInfo.class));
        boolean typed = annotated || writesTypeId(item.getRawClass());
        boolean generic = !(field.getGenericType() instanceof Class);
        return new WrittenField(
                field,
                item.getRawClass(),
                generic,
                typed,
                !annotated && hasSubtypesWithSameJson(item, 0),
                new AtomicInteger());
    }

    private static boolean hasSubtypesWithSameJson(JavaType type, int depth) {
        Class<?> declared = type.getRawClass();
        if (declared.isSealed() && !writesTypeId(declared)) {
            List<Class<?>> leaves = JsonShape.leafSubclassesOf(declared).stream()
                    .filter(leaf ->
                            JsonShape.ofClass(leaf).isApplicationClass() && !JsonShape.isDigestWarningSuppressed(leaf))
                    .toList();
            return leaves.stream()
                    .anyMatch(a -> leaves.stream().anyMatch(b -> a != b && JsonShape.mayHaveSameJson(a, b)));
        }
        return depth < MAX_DEPTH
                && type.getBindings().getTypeParameters().stream()
                        .anyMatch(inner -> hasSubtypesWithSameJson(inner, depth + 1));
    }

    private static boolean hasSiblingWithSameJson(Class<?> type) {
        return JsonShape.ofClass(type).siblings().stream()
                .anyMatch(sibling -> JsonShape.mayHaveSameJson(type, sibling));
    }

    /** Returns whether a value that is declared as this class is written with a type id. */
    private static boolean writesTypeId(Class<?> type) {
        return JsonShape.ofClass(type).hasTypeInfo()
                && writesTypeId(Digest.introspectClass(type).getClassInfo().getAnnotation(JsonTypeInfo.class));
    }

    private static boolean writesTypeId(JsonTypeInfo info) {
        return info != null && info.use() != JsonTypeInfo.Id.NONE && info.use() != JsonTypeInfo.Id.DEDUCTION;
    }
}
