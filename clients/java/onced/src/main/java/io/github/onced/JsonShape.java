package io.github.onced;

import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * What a digest shows of a class.
 *
 * @param isApplicationClass whether it is a class of the application, and no collection, enum or tree of JSON
 * @param typeInfo its annotation, or null
 * @param siblings the other classes below its sealed supertypes
 */
record JsonShape(
        boolean isApplicationClass,
        JsonTypeInfo typeInfo,
        Set<String> fields,
        Set<Class<?>> sealedSupertypes,
        List<Class<?>> siblings) {
    private static final JsonShape PLAIN = new JsonShape(false, null, Set.of(), Set.of(), List.of());
    private static final List<String> LIBRARY_PACKAGES =
            List.of("java.", "javax.", "jdk.", "sun.", "kotlin.", "com.fasterxml.jackson.", "tools.jackson.");
    private static final List<Class<?>> VALUE_TYPES =
            List.of(Enum.class, Collection.class, Map.class, CharSequence.class, Number.class);

    private static final ClassValue<JsonShape> SHAPES = new ClassValue<>() {
        @Override
        protected JsonShape computeValue(Class<?> type) {
            return isLibraryValueOrGenerated(type) ? PLAIN : introspect(type);
        }
    };

    static JsonShape ofClass(Class<?> type) {
        return SHAPES.get(type);
    }

    boolean hasTypeInfo() {
        return typeInfo != null;
    }

    static boolean isOfLibrary(Class<?> type) {
        return LIBRARY_PACKAGES.stream().anyMatch(type.getName()::startsWith);
    }

    /** Returns the class itself, or the class that a proxy or an anonymous class extends. That may be Object. */
    static Class<?> namedClassOf(Class<?> type) {
        while (!ofClass(type).isApplicationClass && type.getSuperclass() != null && isGenerated(type)) {
            type = type.getSuperclass();
        }
        return type;
    }

    /** Returns whether the class or one of its sealed supertypes has {@link SuppressDigestWarning}. */
    static boolean isDigestWarningSuppressed(Class<?> type) {
        return type.isAnnotationPresent(SuppressDigestWarning.class)
                || ofClass(type).sealedSupertypes.stream()
                        .anyMatch(supertype -> supertype.isAnnotationPresent(SuppressDigestWarning.class));
    }

    private static boolean isLibraryValueOrGenerated(Class<?> type) {
        return type.isArray()
                || type.isPrimitive()
                || isGenerated(type)
                || isOfLibrary(type)
                || VALUE_TYPES.stream().anyMatch(value -> value.isAssignableFrom(type));
    }

    /** The name of a generated or anonymous class may change with any build. */
    private static boolean isGenerated(Class<?> type) {
        String name = type.getName();
        return type.isAnonymousClass()
                || type.isHidden()
                || name.contains("$$")
                || name.contains("Proxy$")
                || name.contains("$Mockito")
                || name.contains("$HibernateProxy");
    }

    private static JsonShape introspect(Class<?> type) {
        Set<String> fields = new HashSet<>();
        JsonTypeInfo typed = null;
        try {
            BeanDescription bean = Digest.introspectClass(type);
            typed = bean.getClassInfo().getAnnotation(JsonTypeInfo.class);
            bean.findProperties().stream()
                    .filter(BeanPropertyDefinition::couldSerialize)
                    .forEach(property -> fields.add(property.getName()));
        } catch (RuntimeException unreadable) {
            fields.clear(); // the codec writes it, so it may look like any other
        }
        Set<Class<?>> sealed = new HashSet<>();
        addSealedSupertypes(type, sealed);
        List<Class<?>> siblings = sealed.stream()
                .flatMap(supertype -> leafSubclassesOf(supertype).stream())
                .filter(leaf -> leaf != type && !isLibraryValueOrGenerated(leaf))
                .distinct()
                .toList();
        return new JsonShape(true, typed, fields, sealed, siblings);
    }

    private static void addSealedSupertypes(Class<?> type, Set<Class<?>> found) {
        if (type.isSealed()) {
            found.add(type);
        }
        List<Class<?>> supertypes = new ArrayList<>(Arrays.asList(type.getInterfaces()));
        if (type.getSuperclass() != null) {
            supertypes.add(type.getSuperclass());
        }
        supertypes.forEach(supertype -> addSealedSupertypes(supertype, found));
    }

    /** Returns the classes below a sealed type that are not sealed, or else the type itself. */
    static List<Class<?>> leafSubclassesOf(Class<?> type) {
        if (!type.isSealed()) {
            return List.of(type);
        }
        return Arrays.stream(type.getPermittedSubclasses())
                .flatMap(subclass -> leafSubclassesOf(subclass).stream())
                .toList();
    }

    /** Further fields make no difference, because those with their default are left out after a conflict. */
    static boolean mayHaveSameJson(Class<?> one, Class<?> other) {
        Set<String> a = ofClass(one).fields;
        Set<String> b = ofClass(other).fields;
        return a.containsAll(b) || b.containsAll(a);
    }
}
