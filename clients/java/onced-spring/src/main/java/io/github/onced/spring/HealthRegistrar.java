package io.github.onced.spring;

import io.github.onced.Onced;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.annotation.ImportBeanDefinitionRegistrar;
import org.springframework.core.env.Environment;
import org.springframework.core.type.AnnotationMetadata;
import org.springframework.util.ClassUtils;

/** Adds the health indicator "onced". It is a proxy, because Boot 4 has moved the interface to another package. */
final class HealthRegistrar implements ImportBeanDefinitionRegistrar {
    private static final String BEAN = "oncedHealthIndicator";
    private static final List<String> INTERFACES = List.of(
            "org.springframework.boot.health.contributor.HealthIndicator",
            "org.springframework.boot.actuate.health.HealthIndicator");

    private final BeanFactory beans;
    private final Environment environment;
    private final ClassLoader loader;

    HealthRegistrar(BeanFactory beans, Environment environment, ClassLoader loader) {
        this.beans = beans;
        this.environment = environment;
        this.loader = loader;
    }

    @Override
    public void registerBeanDefinitions(AnnotationMetadata importer, BeanDefinitionRegistry registry) {
        boolean enabledByDefault = environment.getProperty("management.health.defaults.enabled", Boolean.class, true);
        boolean enabled = environment.getProperty("management.health.onced.enabled", Boolean.class, enabledByDefault);
        if (!enabled || Stream.of(BEAN, "oncedHealthContributor").anyMatch(registry::containsBeanDefinition)) {
            return;
        }
        INTERFACES.stream()
                .filter(name -> ClassUtils.isPresent(name, loader))
                .findFirst()
                .map(name -> indicatorBeanDefinition(ClassUtils.resolveClassName(name, loader)))
                .ifPresent(definition -> registry.registerBeanDefinition(BEAN, definition));
    }

    private <T> RootBeanDefinition indicatorBeanDefinition(Class<T> type) {
        return new RootBeanDefinition(
                type, () -> type.cast(Proxy.newProxyInstance(loader, new Class<?>[] {type}, new Indicator())));
    }

    private final class Indicator implements InvocationHandler {
        private final boolean required = environment.getProperty("onced.health-required", Boolean.class, false);
        private final Onced client = beans.getBeanProvider(Onced.class).getIfUnique();
        private final ClusterHealth health = new ClusterHealth(client);

        @Override
        public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
            if (method.isDefault()) {
                return InvocationHandler.invokeDefault(proxy, method, arguments);
            }
            return switch (method.getName()) {
                case "equals" -> proxy == arguments[0];
                case "hashCode" -> hashCode();
                case "toString" -> BEAN;
                default -> buildHealth(method.getReturnType());
            };
        }

        /** UNKNOWN ranks below UP, so it leaves the application's status as it is. */
        private Object buildHealth(Class<?> type) throws ReflectiveOperationException {
            ClusterHealth.Report report = client == null
                    ? new ClusterHealth.Report("no client", Map.of("error", "mark one of the clients as @Primary"))
                    : health.check();
            String errorStatus = required ? "DOWN" : "UNKNOWN";
            String status = report.error() == null ? "UP" : errorStatus;
            Object builder = type.getMethod("status", String.class).invoke(null, status);
            builder.getClass().getMethod("withDetails", Map.class).invoke(builder, report.details());
            return builder.getClass().getMethod("build").invoke(builder);
        }
    }
}
