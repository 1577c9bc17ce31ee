package io.github.onced;

import com.fasterxml.jackson.annotation.JsonBackReference;
import com.fasterxml.jackson.annotation.JsonIdentityInfo;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.annotation.JsonUnwrapped;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonSerializable;
import com.fasterxml.jackson.databind.annotation.JsonSerialize;
import com.fasterxml.jackson.databind.introspect.AnnotatedClass;
import com.fasterxml.jackson.databind.introspect.AnnotatedMember;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Compares the fields of a class with what Jackson is told to write of it.
 *
 * @param fields the fields that may have data
 * @param properties what is written
 * @param unwritten the fields without a property
 * @param hasOwnForm whether a serializer or {@code @JsonValue} writes the class, so that the properties say nothing
 * @param hasObjectId whether an id may be written in place of an object
 */
record JsonLayout(
        List<Field> fields, List<Property> properties, List<Field> unwritten, boolean hasOwnForm, boolean hasObjectId) {
    /**
     * A member of the JSON.
     *
     * @param field null if only a getter has the value
     * @param typeInfo the property's own annotation, or null
     * @param inline whether its members are written among those of its owner
     * @param hasSerializer whether the application says how it is written
     */
    record Property(
            String name,
            JavaType type,
            AnnotatedMember accessor,
            Field field,
            JsonTypeInfo typeInfo,
            boolean inline,
            boolean hasSerializer) {}

    private static final ClassValue<Map<JavaType, JsonLayout>> LAYOUTS = new ClassValue<>() {
        @Override
        protected Map<JavaType, JsonLayout> computeValue(Class<?> type) {
            return new ConcurrentHashMap<>();
        }
    };

    /** The type's arguments go into the types of the properties. */
    static JsonLayout of(JavaType type) {
        return LAYOUTS.get(type.getRawClass()).computeIfAbsent(type, JsonLayout::introspect);
    }

    private static JsonLayout introspect(JavaType type) {
        List<Field> fields = dataFieldsOf(type.getRawClass());
        List<Field> unwritten = new ArrayList<>(fields);
        List<Property> properties = new ArrayList<>();
        try {
            BeanDescription bean = Digest.MAPPER.getSerializationConfig().introspect(type);
            AnnotatedClass annotations = bean.getClassInfo();
            AnnotatedMember anyGetter = bean.findAnyGetter();
            for (BeanPropertyDefinition definition : bean.findProperties()) {
                AnnotatedMember accessor = definition.getAccessor();
                if (accessor != null && !accessor.equals(anyGetter) && !isIgnored(definition, annotations)) {
                    Field field = backingField(definition, fields);
                    unwritten.remove(field);
                    boolean inline = accessor.hasAnnotation(JsonUnwrapped.class);
                    properties.add(newProperty(definition.getName(), accessor, field, inline));
                }
            }
            if (anyGetter != null) {
                unwritten.removeIf(field -> Map.class.isAssignableFrom(field.getType()));
                properties.add(newProperty("", anyGetter, null, true));
            }

            boolean hasOwnForm = bean.findJsonValueAccessor() != null
                    || type.isTypeOrSubTypeOf(JsonSerializable.class)
                    || changesForm(annotations.getAnnotation(JsonSerialize.class));
            return new JsonLayout(
                    fields, properties, unwritten, hasOwnForm, annotations.hasAnnotation(JsonIdentityInfo.class));
        } catch (RuntimeException unreadable) { // the codec writes it
            return new JsonLayout(fields, List.of(), List.of(), true, false);
        }
    }

    private static Property newProperty(String name, AnnotatedMember accessor, Field field, boolean inline) {
        accessor.fixAccess(true);
        return new Property(
                name,
                accessor.getType(),
                accessor,
                field,
                accessor.getAnnotation(JsonTypeInfo.class),
                inline,
                changesForm(accessor.getAnnotation(JsonSerialize.class)));
    }

    private static Field backingField(BeanPropertyDefinition property, List<Field> fields) {
        if (property.hasField() && fields.contains(property.getField().getAnnotated())) {
            return fields.get(fields.indexOf(property.getField().getAnnotated())); // that copy is accessible
        }
        return fields.stream()
                .filter(field -> field.getName().equalsIgnoreCase(property.getInternalName())
                        || field.getName().equals(property.getAccessor().getName()))
                .findFirst()
                .orElse(null);
    }

    private static boolean changesForm(JsonSerialize how) {
        return how != null
                && !(Modifier.isAbstract(how.using().getModifiers())
                        && Modifier.isAbstract(how.contentUsing().getModifiers())
                        && Modifier.isAbstract(how.keyUsing().getModifiers())
                        && Modifier.isAbstract(how.converter().getModifiers())
                        && Modifier.isAbstract(how.contentConverter().getModifiers()));
    }

    private static boolean isIgnored(BeanPropertyDefinition property, AnnotatedClass type) {
        JsonIgnoreProperties ignored = type.getAnnotation(JsonIgnoreProperties.class);
        JsonIncludeProperties included = type.getAnnotation(JsonIncludeProperties.class);
        return property.getAccessor().hasAnnotation(JsonBackReference.class)
                || ignored != null
                        && !ignored.allowGetters()
                        && List.of(ignored.value()).contains(property.getName())
                || included != null && !List.of(included.value()).contains(property.getName());
    }

    /** Compilers and the enhancers of JPA add fields with a $ or the prefix _persistence_. */
    static List<Field> dataFieldsOf(Class<?> type) {
        List<Field> fields = new ArrayList<>();
        for (Class<?> owner = type; owner != null && !JsonShape.isOfLibrary(owner); owner = owner.getSuperclass()) {
            fields.addAll(List.of(owner.getDeclaredFields()));
        }
        fields.removeIf(field -> Modifier.isStatic(field.getModifiers())
                || field.getName().contains("$")
                || field.getName().startsWith("_persistence_")
                || !field.trySetAccessible());
        return fields;
    }

    /** Returns whether a value that is declared as this class is written with a type id. */
    static boolean writesTypeId(Class<?> type) {
        return writesTypeId(JsonShape.ofClass(type).typeInfo());
    }

    static boolean writesTypeId(JsonTypeInfo info) {
        return info != null && info.use() != JsonTypeInfo.Id.NONE && info.use() != JsonTypeInfo.Id.DEDUCTION;
    }
}
