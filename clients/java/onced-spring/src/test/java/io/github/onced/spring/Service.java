package io.github.onced.spring;

/** A payment service that exists in Java and in Kotlin. Each method calls a guarded one, which runs the bank. */
public interface Service {
    /** The bank has refused for good. */
    class Declined extends RuntimeException {
        private static final long serialVersionUID = 1L;
    }

    /** The bank was not reached. */
    class Down extends RuntimeException {
        private static final long serialVersionUID = 1L;
    }

    /** Returns a list of a type with {@code @JsonTypeInfo}. */
    Object charge(String id, int cents, Runnable bank);

    void beforeDeploy(String id, Runnable bank);

    /** The method is renamed, and its order has gained optional fields. */
    void afterDeploy(String id, String channel, Runnable bank);

    /** A capture and a refund have the same fields. */
    void execute(String id, boolean refund, Runnable bank);

    /** Joins a future without a value. */
    void later(String id, Runnable bank);
}
