package io.github.onced;

import com.fasterxml.jackson.annotation.JsonAnyGetter;
import com.fasterxml.jackson.annotation.JsonAnySetter;
import com.fasterxml.jackson.annotation.JsonAutoDetect.Visibility;
import com.fasterxml.jackson.annotation.JsonBackReference;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonIgnoreType;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;
import com.fasterxml.jackson.annotation.JsonValue;
import com.fasterxml.jackson.annotation.PropertyAccessor;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.introspect.Annotated;
import com.fasterxml.jackson.databind.introspect.AnnotatedMethod;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import com.fasterxml.jackson.databind.introspect.ClassIntrospector.MixInResolver;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Predicate;
import java.util.function.UnaryOperator;

/**
 * Finds the fields that hold the content of a result: all but those that their author has excluded, with {@code
 * transient} or an annotation of Jackson. Jackson 2 and 3 have the same annotations.
 */
final class ResultFields {
    /**
     * @param jsonName its name before a naming strategy applies
     * @param excludedInside tells by their names the properties of its value that its own annotations exclude
     */
    record ContentField(Field field, String jsonName, Predicate<String> excludedInside) {
        Object valueIn(Object owner) {
            try {
                return field.get(owner);
            } catch (IllegalAccessException e) {
                throw new IllegalStateException(e);
            }
        }
    }

    /** @param hasClosedFields whether it has further fields, in a module that is closed to reflection */
    record Layout(List<ContentField> fields, boolean hasClosedFields) {}

    static final Predicate<String> NOTHING_EXCLUDED = name -> false;

    private final ObjectMapper seesAllFields;
    private final Map<Class<?>, Layout> layouts = new ConcurrentHashMap<>();

    ResultFields(Codec codec) {
        seesAllFields = new ObjectMapper().setVisibility(PropertyAccessor.FIELD, Visibility.ANY);
        if (codec instanceof MapperCodec<?> own) {
            seesAllFields.setMixInResolver(new MixIns(own::mixInOf));
        }
    }

    private record MixIns(UnaryOperator<Class<?>> mixInOf) implements MixInResolver {
        @Override
        public Class<?> findMixInClassFor(Class<?> type) {
            return mixInOf.apply(type);
        }

        @Override
        public MixInResolver copy() {
            return this;
        }
    }

    Layout layoutOf(Class<?> type) {
        return layouts.computeIfAbsent(type, this::introspect);
    }

    private Layout introspect(Class<?> type) {
        List<ContentField> fields = new ArrayList<>();
        boolean closed = false;
        for (Class<?> owner = type; owner != null; owner = owner.getSuperclass()) {
            for (Field field : owner.getDeclaredFields()) {
                // A name with $ belongs to a compiler or a proxy.
                if ((field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) != 0
                        || field.getName().contains("$")) {
                    closed |= !Modifier.isStatic(field.getModifiers()) && isOfJdk(owner);
                } else if (isOfJdk(owner) || !field.trySetAccessible()) {
                    closed = true;
                } else {
                    fields.add(new ContentField(field, field.getName(), NOTHING_EXCLUDED));
                }
            }
        }

        try {
            return new Layout(fields.isEmpty() ? fields : withoutExcluded(type, fields), closed);
        } catch (RuntimeException notForJackson) { // another codec writes it
            return new Layout(fields, closed);
        }
    }

    static boolean isOfJdk(Class<?> type) {
        return type.getClassLoader() == null || type.getClassLoader() == ClassLoader.getPlatformClassLoader();
    }

    /** This mapper sees private fields, so a field without a property is one that an annotation has removed. */
    private List<ContentField> withoutExcluded(Class<?> type, List<ContentField> fields) {
        BeanDescription bean = seesAllFields.getSerializationConfig().introspect(seesAllFields.constructType(type));
        Predicate<String> excluded = namesExcludedBy(bean.getClassInfo());
        List<ContentField> kept = new ArrayList<>();
        for (ContentField candidate : fields) {
            Field field = candidate.field();
            Optional<BeanPropertyDefinition> property = bean.findProperties().stream()
                    .filter(some -> some.couldSerialize() && isPropertyOf(some, field))
                    .findFirst();
            if (property.isEmpty() && isWrittenWithoutName(field)) {
                kept.add(candidate);
            }
            property.filter(found -> !excluded.test(found.getName())
                            && !isExcludedByKind(found)
                            && !hasIgnoredGetter(bean, found))
                    .ifPresent(found ->
                            kept.add(new ContentField(field, found.getName(), namesExcludedBy(found.getAccessor()))));
        }
        return kept;
    }

    private static boolean isPropertyOf(BeanPropertyDefinition property, Field field) {
        return property.getInternalName().equals(field.getName())
                || property.hasField() && property.getField().getAnnotated().equals(field);
    }

    /** Jackson does not link the fields isPaid and _paid with their getters, isPaid() and getPaid(). */
    private static boolean hasIgnoredGetter(BeanDescription bean, BeanPropertyDefinition property) {
        if (property.hasGetter() || property.isExplicitlyIncluded()) {
            return false;
        }
        String name = property.getInternalName();
        String[] getters = {name, "get" + name, "is" + name};
        for (AnnotatedMethod method : bean.getClassInfo().memberMethods()) {
            JsonIgnore ignore = method.getAnnotation(JsonIgnore.class);
            if (ignore != null && ignore.value() && hasName(getters, method.getName())) {
                return true;
            }
        }
        return false;
    }

    private static boolean isWrittenWithoutName(Field field) {
        return field.isAnnotationPresent(JsonValue.class)
                || field.isAnnotationPresent(JsonAnyGetter.class)
                || field.isAnnotationPresent(JsonAnySetter.class);
    }

    private boolean isExcludedByKind(BeanPropertyDefinition property) {
        JsonIgnoreType ignoredType = seesAllFields
                .getSerializationConfig()
                .introspectClassAnnotations(property.getAccessor().getType())
                .getClassInfo()
                .getAnnotation(JsonIgnoreType.class);
        return property.getAccessor().hasAnnotation(JsonBackReference.class)
                || ignoredType != null && ignoredType.value();
    }

    private static Predicate<String> namesExcludedBy(Annotated annotated) {
        JsonIgnoreProperties ignored = annotated.getAnnotation(JsonIgnoreProperties.class);
        JsonIncludeProperties included = annotated.getAnnotation(JsonIncludeProperties.class);
        if (ignored == null && included == null) {
            return NOTHING_EXCLUDED;
        }
        return name -> ignored != null && !ignored.allowGetters() && hasName(ignored.value(), name)
                || included != null && !hasName(included.value(), name);
    }

    /** An annotation has the names after the naming strategy, such as order_id for orderId. */
    private static boolean hasName(String[] names, String name) {
        return Arrays.stream(names)
                .map(ResultFields::withoutCaseAndSeparators)
                .anyMatch(withoutCaseAndSeparators(name)::equals);
    }

    private static String withoutCaseAndSeparators(String name) {
        return name.replace("_", "").replace("-", "").replace(".", "").toLowerCase(Locale.ROOT);
    }
}
