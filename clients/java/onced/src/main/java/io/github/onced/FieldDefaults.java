package io.github.onced;

import com.fasterxml.jackson.databind.ser.BeanPropertyWriter;
import java.lang.reflect.Array;
import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.RecordComponent;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;

/** Finds out whether a field has the value that it gets from JSON which lacks it. */
final class FieldDefaults {
    private static final String KOTLIN_MARKER = "kotlin.jvm.internal.DefaultConstructorMarker";

    private FieldDefaults() {}

    static boolean hasDefaultValue(Object bean, BeanPropertyWriter field) throws Exception {
        Object value = field.get(bean);
        Object zero = zeroOf(field.getType().getRawClass());
        if (field.willSuppressNulls() && (zero == null || !zero.equals(value))) {
            return false; // a digest without the field may be that of another value, which Jackson has left out
        }
        Object absent;
        try {
            absent = field.get(
                    newInstanceWithFieldDefaulted(bean, field.getMember().getName()));
        } catch (Exception | LinkageError noDefault) {
            absent = zero;
        }
        return Objects.deepEquals(value, absent) || absent == null && isEmptyContainer(value);
    }

    private static boolean isEmptyContainer(Object value) {
        return value instanceof Optional<?> optional && optional.isEmpty()
                || value instanceof Collection<?> items && items.isEmpty()
                || value instanceof Map<?, ?> map && map.isEmpty();
    }

    private static Object zeroOf(Class<?> type) {
        return type.isPrimitive() ? Array.get(Array.newInstance(type, 1), 0) : null;
    }

    /** Returns an object of the bean's class that was given no value for the member. */
    private static Object newInstanceWithFieldDefaulted(Object bean, String member)
            throws ReflectiveOperationException {
        Class<?> type = bean.getClass();
        for (Constructor<?> constructor : type.getDeclaredConstructors()) {
            Class<?>[] parameters = constructor.getParameterTypes();
            int count = parameters.length - 2;
            if (count > 0
                    && parameters[count] == int.class
                    && parameters[count + 1].getName().equals(KOTLIN_MARKER)) {
                return newInstanceWithKotlinDefault(bean, member, constructor, count);
            }
        }
        if (!type.isRecord()) {
            return invokeConstructor(type.getDeclaredConstructor(), List.of());
        }
        List<Field> fields = new ArrayList<>();
        for (RecordComponent component : type.getRecordComponents()) {
            fields.add(type.getDeclaredField(component.getName()));
        }
        Class<?>[] types = fields.stream().map(Field::getType).toArray(Class<?>[]::new);
        return invokeConstructor(type.getDeclaredConstructor(types), fieldValuesWithOneZeroed(bean, fields, member));
    }

    /** Kotlin's constructor has a mask after its parameters, with a bit for each that gets its default. */
    private static Object newInstanceWithKotlinDefault(
            Object bean, String member, Constructor<?> constructor, int count) throws ReflectiveOperationException {
        List<Field> fields = Arrays.stream(bean.getClass().getDeclaredFields())
                .filter(field -> !Modifier.isStatic(field.getModifiers()))
                .limit(count)
                .toList();
        int mask = 0;
        for (int i = 0; i < fields.size(); i++) {
            mask |= isBackingField(fields.get(i).getName(), member) ? 1 << i : 0;
        }
        List<Object> arguments = fieldValuesWithOneZeroed(bean, fields, member);
        arguments.add(mask);
        arguments.add(null);
        return invokeConstructor(constructor, arguments);
    }

    private static List<Object> fieldValuesWithOneZeroed(Object bean, List<Field> fields, String absent)
            throws IllegalAccessException {
        List<Object> values = new ArrayList<>();
        for (Field field : fields) {
            field.setAccessible(true);
            values.add(isBackingField(field.getName(), absent) ? zeroOf(field.getType()) : field.get(bean));
        }
        if (fields.stream().noneMatch(field -> isBackingField(field.getName(), absent))) {
            throw new IllegalArgumentException(absent + " is not a parameter of the constructor");
        }
        return values;
    }

    static boolean isBackingField(String field, String member) {
        return member.equals(field) || member.equalsIgnoreCase("get" + field);
    }

    private static Object invokeConstructor(Constructor<?> constructor, List<Object> arguments)
            throws ReflectiveOperationException {
        constructor.setAccessible(true);
        return constructor.newInstance(arguments.toArray());
    }
}
