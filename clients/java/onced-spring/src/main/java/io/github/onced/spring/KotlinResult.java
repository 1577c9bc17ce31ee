package io.github.onced.spring;

import java.lang.reflect.Method;
import org.springframework.core.KotlinDetector;
import org.springframework.util.ClassUtils;

/** Recognises a function that returns kotlin.Result, which is Object on the JVM. */
final class KotlinResult {
    private KotlinResult() {}

    static boolean isReturnedBy(Method method) {
        Class<?> owner = method.getDeclaringClass();
        if (method.getReturnType() != Object.class || !KotlinDetector.isKotlinType(owner)) {
            return false;
        }
        try {
            Object function = ClassUtils.forName("kotlin.reflect.jvm.ReflectJvmMapping", owner.getClassLoader())
                    .getMethod("getKotlinFunction", Method.class)
                    .invoke(null, method);
            Object type = ClassUtils.forName("kotlin.reflect.KCallable", owner.getClassLoader())
                    .getMethod("getReturnType")
                    .invoke(function);
            return type.toString().contains("kotlin.Result<");
        } catch (ReflectiveOperationException | RuntimeException withoutKotlinReflect) {
            return method.getName().contains("-"); // the compiler adds a hash if a value class is in the signature
        }
    }
}
