package io.github.onced;

import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.lang.reflect.TypeVariable;
import java.util.Arrays;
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
        if (hasTypeVariable(type)) {
            throw new IllegalArgumentException(
                    type.getTypeName() + " has a type variable, which is not known at run time: name the class");
        }
    }

    private static boolean hasTypeVariable(Type type) {
        return type instanceof TypeVariable
                || type instanceof ParameterizedType generic
                        && Arrays.stream(generic.getActualTypeArguments()).anyMatch(ResultType::hasTypeVariable);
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

    /**
     * Checks that results of a type can be guarded, as each call does before it claims its key.
     *
     * @throws IllegalArgumentException if the type does its work later, as a Stream, an Iterator, a Mono or a Flux does
     */
    public static void check(Type type) {
        Lazy.rejectUnsupportedResultType(type);
    }

    /** Returns the type. */
    public final Type type() {
        return type;
    }
}
