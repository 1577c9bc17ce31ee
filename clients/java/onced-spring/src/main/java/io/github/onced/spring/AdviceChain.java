package io.github.onced.spring;

import java.lang.reflect.Field;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.framework.ReflectiveMethodInvocation;
import org.springframework.util.ReflectionUtils;

/**
 * Keeps an interceptor from being bypassed. An invocation only moves forward in its chain of advice, so a second {@code
 * proceed()} goes straight to the method. Libraries clone the invocation first, but a loop written by hand often does
 * not.
 */
final class AdviceChain {
    // Spring has no method that moves an invocation back.
    private static final Field INTERCEPTOR_INDEX =
            ReflectionUtils.findField(ReflectiveMethodInvocation.class, "currentInterceptorIndex", int.class);

    private AdviceChain() {}

    /** Must be called before the first {@link #cloneInvocationAndStepBack}. */
    static void requireInterceptorIndexAccess() {
        if (INTERCEPTOR_INDEX == null || !INTERCEPTOR_INDEX.trySetAccessible()) {
            throw new IllegalStateException(
                    "in this version of Spring, advice could repeat the method unseen: upgrade onced-spring");
        }
    }

    /** Returns an invocation of the rest of the chain. The given one comes to the calling interceptor again. */
    static MethodInvocation cloneInvocationAndStepBack(MethodInvocation invocation) throws IllegalAccessException {
        MethodInvocation rest = ((ReflectiveMethodInvocation) invocation).invocableClone(invocation.getArguments());
        INTERCEPTOR_INDEX.setInt(invocation, INTERCEPTOR_INDEX.getInt(invocation) - 1);
        return rest;
    }
}
