package io.github.onced;

import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.util.Objects;

/** The type of a result, with its type arguments: {@code new ResultType<List<Receipt>>() {}}. */
public class ResultType<T> {
    private final Type type;

    /** Takes the type from the declaration of an anonymous subclass. */
    protected ResultType() {
        if (!(getClass().getGenericSuperclass() instanceof ParameterizedType declared)) {
            throw new IllegalArgumentException("name the type, as in new ResultType<List<Receipt>>() {}");
        }
        type = declared.getActualTypeArguments()[0];
    }

    private ResultType(Type type) {
        this.type = Objects.requireNonNull(type, "the result's type is null");
    }

    /** Returns the type of a class without type arguments. */
    public static <T> ResultType<T> of(Class<T> type) {
        return new ResultType<>(type);
    }

    /** Returns a type that is known by reflection, such as a method's generic return type. */
    public static ResultType<Object> ofType(Type type) {
        return new ResultType<>(type);
    }

    /** Returns the type. */
    public final Type type() {
        return type;
    }
}
