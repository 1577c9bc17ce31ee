package io.github.onced;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Ends the warning that a request's digest does not show this field, or all of this class. Use it if that does not count,
 * or if the key or the operation has it. It changes no digest.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.FIELD, ElementType.TYPE})
public @interface SuppressDigestWarning {}
