package io.github.onced.spring;

import io.github.onced.Call;
import io.github.onced.Integration;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.UnaryOperator;
import java.util.stream.Collectors;
import org.springframework.aop.scope.ScopedProxyUtils;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.util.ClassUtils;

/** Knows the guarded beans, and tells apart methods with one default operation: overloads, and beans of one class. */
final class GuardedBeans {
    private final ConfigurableListableBeanFactory beans;
    private final Map<String, List<OnceAdvisor>> advisorsByBean = new ConcurrentHashMap<>(); // by the name of the bean
    private volatile Map<OnceAdvisor, UnaryOperator<Call>> variants = new ConcurrentHashMap<>();

    GuardedBeans(ConfigurableListableBeanFactory beans) {
        this.beans = beans;
    }

    /** Returns whether the bean is new. A further name for a guarded object has no advisors. */
    boolean add(String bean, List<OnceAdvisor> advisors) {
        boolean added = advisorsByBean.put(bean, advisors) != advisors;
        if (added) {
            variants = new ConcurrentHashMap<>();
        }
        return added;
    }

    boolean contains(String bean) {
        return advisorsByBean.containsKey(bean);
    }

    List<OnceAdvisor> allAdvisors() {
        return advisorsByBean.values().stream().flatMap(List::stream).toList();
    }

    UnaryOperator<Call> cachedOperationVariantAdder(OnceAdvisor advisor) {
        Map<OnceAdvisor, UnaryOperator<Call>> known = variants;
        UnaryOperator<Call> found = known.get(advisor);
        if (found == null) {
            found = newOperationVariantAdder(advisor); // outside the map's lock, because it asks Spring
            known.put(advisor, found);
        }
        return found;
    }

    /** The names are a stored format. */
    private UnaryOperator<Call> newOperationVariantAdder(OnceAdvisor advisor) {
        String parameters = parameterList(advisor);
        String bean = "@" + advisor.bean;
        boolean overloaded = allAdvisors().stream().anyMatch(other -> methodsShareDefaultOperation(advisor, other));
        boolean sharesClass = !advisor.bean.startsWith("(inner bean)") // whose name changes with each start
                && springBeanNamesOfClass(advisor.type).size() > 1;
        return call -> Integration.variant(Integration.variant(call, parameters, overloaded), bean, sharesClass);
    }

    private static String parameterList(OnceAdvisor advisor) {
        return Arrays.stream(advisor.method.getParameterTypes())
                .map(Class::getTypeName)
                .collect(Collectors.joining(",", "(", ")"));
    }

    private static boolean methodsShareDefaultOperation(OnceAdvisor one, OnceAdvisor other) {
        return (one.type != other.type || !one.method.equals(other.method))
                && other.defaultOperationOrNull() != null
                && other.defaultOperationOrNull().equals(one.defaultOperationOrNull());
    }

    /** Those that do not exist yet count too, as far as their definitions show their class. */
    private Set<String> springBeanNamesOfClass(Class<?> type) {
        Set<String> names = new HashSet<>();
        for (String name : beans.getBeanNamesForType(type, true, false)) {
            Class<?> declared = beans.getType(name, false);
            boolean isScopedProxy = beans.containsBean(ScopedProxyUtils.getTargetBeanName(name));
            if (!contains(name) && !isScopedProxy && declared != null && ClassUtils.getUserClass(declared) == type) {
                names.add(name);
            }
        }
        allAdvisors().stream().filter(other -> other.type == type).forEach(other -> names.add(other.bean));
        return names;
    }
}
