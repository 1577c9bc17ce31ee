package io.github.onced.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Runs a method of a bean once for each key, and gives later callers the recorded result.
 *
 * <pre>
 * &#64;Once(key = "'charge:' + #order.id")
 * public Receipt charge(Order order) { ... }
 * </pre>
 *
 * <p>As with {@code @Transactional}, only calls through the bean's proxy are guarded. <b>A call from the same bean is
 * not</b>, and stops the start where it can be seen. A call inside an open transaction is refused, unless it has
 * {@link #outsideDatabase}. Durations are written as "30s" or "PT30S", and may have ${placeholders}.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
public @interface Once {
    /**
     * A SpEL expression of the arguments. It gives an id, a list of ids that are joined with colons, or a whole {@link
     * io.github.onced.Call} with its request and operation.
     */
    String key();

    /** A SpEL expression for what the caller wants done. The default is the list of all arguments. */
    String request() default "";

    /**
     * The kind of work. The default is the full name of the bean's class, a dot and the method's name. It is extended
     * for overloads and for several beans of one class. Any operation is extended for arguments that only their class
     * tells apart.
     */
    String operation() default "";

    /** What the operation was before you renamed it, the class or the method. A retry still finds those records. */
    String[] formerOperations() default {};

    /**
     * The fields that the request's classes have gained, and the last parameters that the method has gained: see {@link
     * io.github.onced.Call#addedFields}. With {@code {}} none may be missing from a record. The default "*" lets any be
     * missing, with a warning.
     */
    String[] addedFields() default "*";

    /**
     * The exceptions that mean {@link io.github.onced.Failed}, with their subclasses. The first caller gets the exception
     * itself. Later ones get Failed, whose code is the simple name of its class.
     */
    Class<? extends Exception>[] failedFor() default {};

    /**
     * The exceptions that mean {@link io.github.onced.NotStarted}, with their subclasses. The caller gets the exception
     * itself, and the next call runs the method. So name only those after which it has certainly had no effect.
     */
    Class<? extends Exception>[] notStartedFor() default {};

    /** See {@link io.github.onced.Call#unseenFields}. */
    String[] unseenFields() default {};

    /** See {@link io.github.onced.Call#outsideDatabase}. */
    boolean outsideDatabase() default false;

    /** See {@link io.github.onced.Call#keepSentKey}. */
    boolean keepSentKey() default false;

    /** See {@link io.github.onced.Call#ttl}. */
    String ttl() default "";

    /** See {@link io.github.onced.Call#lease}. */
    String lease() default "";

    /** See {@link io.github.onced.Call#waitFor}. */
    String waitFor() default "";

    /** See {@link io.github.onced.Call#redriveFor}. */
    String redriveFor() default "";

    /**
     * Says that the method's only effects are in a PostgreSQL transaction, and runs it by {@link io.github.onced.Tx}.
     * The transaction manager, isolation level and timeout are those of the method's {@code @Transactional}, if it has
     * one.
     */
    boolean tx() default false;
}
