package io.github.onced;

/** The two results of Kotlin that are no data. They are known by name, because Kotlin is optional. */
final class KotlinTypes {
    private KotlinTypes() {}

    static boolean isUnit(Class<?> type) {
        return type.getName().equals("kotlin.Unit");
    }

    static Object unitInstance(Class<?> type) {
        try {
            return type.getField("INSTANCE").get(null);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }

    static void rejectKotlinResult(Class<?> type) {
        if (type.getName().equals("kotlin.Result") || type.getName().equals("kotlin.Result$Failure")) {
            throw new IllegalArgumentException("a failed kotlin.Result would be recorded as a success:"
                    + " return the value and throw Failed, or return a sealed class with @JsonTypeInfo");
        }
    }
}
