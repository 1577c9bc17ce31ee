package io.github.onced.spring;

import java.lang.reflect.Method;
import java.util.HashSet;
import java.util.Set;
import org.springframework.core.ResolvableType;

/** Reads the parameters of a bean's method. It is public only for the package of Kafka. */
public final class Parameters {
    private Parameters() {}

    /** Returns the classes that the parameters name, also as type arguments and as the items of arrays. */
    public static Set<Class<?>> classesOf(Method method, Class<?> bean) {
        Set<Class<?>> classes = new HashSet<>();
        for (int i = 0; i < method.getParameterCount(); i++) {
            collectClassAndTypeArguments(ResolvableType.forMethodParameter(method, i, bean), classes, 0);
        }
        return classes;
    }

    private static void collectClassAndTypeArguments(ResolvableType type, Set<Class<?>> classes, int depth) {
        if (depth > 8) { // a type variable may be bounded by itself
            return;
        }
        classes.add(type.toClass());
        if (type.isArray()) {
            collectClassAndTypeArguments(type.getComponentType(), classes, depth + 1);
        }
        for (ResolvableType argument : type.getGenerics()) {
            collectClassAndTypeArguments(argument, classes, depth + 1);
        }
    }
}
