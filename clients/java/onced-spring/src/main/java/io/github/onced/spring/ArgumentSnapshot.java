package io.github.onced.spring;

import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.springframework.util.ReflectionUtils;

/**
 * Copies the content of arguments, so that a later entry can be compared with them even if they have been changed in
 * place. It calls no getter, because an argument that is no part of the request may be a stream or a servlet's request.
 */
final class ArgumentSnapshot {
    private static final int MAX_DEPTH = 64;
    /** Their equals and hashCode show their content. */
    private static final List<String> VALUE_PACKAGES =
            List.of("java.", "javax.", "jdk.", "sun.", "kotlin.", "com.fasterxml.jackson.", "tools.jackson.");
    /** Their collections load their items when they are read. */
    private static final List<String> LAZY_LOADING_PACKAGES = List.of("org.hibernate.", "org.eclipse.persistence.");
    /** Their fields lead into a running server or a session. */
    private static final List<String> FRAMEWORK_PACKAGES =
            List.of("org.springframework.", "org.apache.", "org.eclipse.", "io.undertow.", "com.zaxxer.");

    /** An object that is compared as it is. The hash notices a change in place. */
    private record ReferenceWithHash(Object value, int hash) {
        @Override
        public boolean equals(Object other) {
            return other instanceof ReferenceWithHash that
                    && hash == that.hash
                    && (value == that.value || value.equals(that.value));
        }

        @Override
        public int hashCode() {
            return hash;
        }
    }

    private final Map<Object, Object> copies = new IdentityHashMap<>();

    private ArgumentSnapshot() {}

    /** Returns an object that equals the snapshot of arguments with the same content. */
    static Object of(Object[] arguments) {
        try {
            return new ArgumentSnapshot().deepCopyMemoized(arguments, 0);
        } catch (RuntimeException | LinkageError unreadable) {
            return new Object(); // it equals no other, so a second entry is refused
        }
    }

    private Object deepCopyMemoized(Object value, int depth) {
        if (value == null || value instanceof String || value instanceof Enum) {
            return value;
        }
        Object copy = copies.get(value);
        if (copy == null) {
            copy = new ReferenceWithHash(value, 0); // for a reference back to it
            copies.put(value, copy);
            copy = depth > MAX_DEPTH ? copy : deepCopyByType(value, depth + 1);
            copies.put(value, copy);
        }
        return copy;
    }

    private Object deepCopyByType(Object value, int depth) {
        Class<?> type = value.getClass();
        if (isInPackages(LAZY_LOADING_PACKAGES, type) || type.getName().contains("$HibernateProxy")) {
            return new ReferenceWithHash(value, 0); // it would be loaded
        }

        if (value instanceof byte[] bytes) {
            return ByteBuffer.wrap(bytes.clone());
        }
        if (value instanceof CharSequence text) {
            return text.toString();
        }
        if (value instanceof Optional<?> optional) {
            return optional.map(inner -> deepCopyMemoized(inner, depth));
        }

        if (type.isArray()) {
            List<Object> items = new ArrayList<>();
            for (int i = 0; i < Array.getLength(value); i++) {
                items.add(deepCopyMemoized(Array.get(value, i), depth));
            }
            return items;
        }
        if (value instanceof Collection<?> all) {
            Collection<Object> items = value instanceof Set ? new HashSet<>() : new ArrayList<>();
            all.forEach(item -> items.add(deepCopyMemoized(item, depth)));
            return items;
        }
        if (value instanceof Map<?, ?> all) {
            Map<Object, Object> entries = new HashMap<>();
            all.forEach((key, item) -> entries.put(deepCopyMemoized(key, depth), deepCopyMemoized(item, depth)));
            return entries;
        }

        if (isInPackages(VALUE_PACKAGES, type)) {
            return new ReferenceWithHash(value, value.hashCode());
        }
        return isInPackages(FRAMEWORK_PACKAGES, type) || type.isHidden()
                ? new ReferenceWithHash(value, 0)
                : copyFields(value, depth);
    }

    private Object copyFields(Object value, int depth) {
        List<Object> fields = new ArrayList<>(List.of(value.getClass()));
        for (Class<?> type = value.getClass();
                type != Object.class && type != Record.class;
                type = type.getSuperclass()) {
            for (Field field : type.getDeclaredFields()) {
                if (Modifier.isStatic(field.getModifiers())) {
                    continue;
                }
                boolean readable = field.trySetAccessible();
                fields.add(
                        readable
                                ? deepCopyMemoized(ReflectionUtils.getField(field, value), depth)
                                : new ReferenceWithHash(value, 0));
            }
        }
        return fields;
    }

    private static boolean isInPackages(List<String> packages, Class<?> type) {
        return packages.stream().anyMatch(type.getName()::startsWith);
    }
}
