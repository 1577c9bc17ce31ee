package io.github.onced;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Says that what a request's JSON does not show of this field, or of this class, does not count, or that the key or the
 * operation has it. The request is then not refused for it, and the name of the class is not compared. For a class that
 * you cannot annotate, see {@link Call#unseenFields}.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.FIELD, ElementType.TYPE})
public @interface SuppressDigestWarning {}
