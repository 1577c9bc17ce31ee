package io.github.onced.spring;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.framework.AopInfrastructureBean;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.framework.ProxyFactory;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.core.MethodIntrospector;
import org.springframework.core.Ordered;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.annotation.AnnotationUtils;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Puts a proxy before each {@link Once} method, and stops the application if it cannot. */
final class OncePostProcessor implements BeanPostProcessor, SmartInitializingSingleton, Ordered {
    private final ConfigurableListableBeanFactory beans;
    private final GuardedBeans guardedBeans;
    private final Map<Class<?>, Map<Method, Once>> methods = new ConcurrentHashMap<>();
    private final Map<BeanNameAndType, List<OnceAdvisor>> advisors = new ConcurrentHashMap<>();
    private volatile boolean started;

    private record BeanNameAndType(String name, Class<?> type) {}

    OncePostProcessor(ConfigurableListableBeanFactory beans) {
        this.beans = beans;
        guardedBeans = new GuardedBeans(beans);
    }

    /** Before those that keep the bean that they see, as for {@code @KafkaListener} and {@code @Scheduled}. */
    @Override
    public int getOrder() {
        return LOWEST_PRECEDENCE - 100;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof AopInfrastructureBean) { // such as a scoped proxy, whose target comes here too
            return bean;
        }

        Class<?> type = targetClassOf(bean);
        for (Class<?> iface :
                Proxy.isProxyClass(bean.getClass()) ? bean.getClass().getInterfaces() : new Class<?>[0]) {
            if (Proxy.isProxyClass(type) || !iface.isAssignableFrom(type)) {
                onceMethodsOf(iface).keySet().forEach(method -> {
                    throw OnceAdvisor.newMisuseError(
                            method, "a library implements this interface: guard a method that calls it");
                });
            }
        }

        if (onceMethodsOf(type).isEmpty()) {
            return bean;
        }
        if (bean instanceof Advised proxy
                && Arrays.stream(proxy.getAdvisors()).anyMatch(OnceAdvisor.class::isInstance)) {
            if (!guardedBeans.contains(name)) { // one object under two names
                guardedBeans.add(name, List.of());
            }
            return bean;
        }

        List<OnceAdvisor> own = advisors.computeIfAbsent(new BeanNameAndType(name, type), this::newAdvisorsFor);
        for (OnceAdvisor advisor : own) {
            String why = whyProxyCannotIntercept(bean, type, advisor.method);
            if (why == null && isLifecycleCallback(name, type, advisor.method)) {
                why = "Spring calls it without the proxy when the bean is created or destroyed";
            }
            if (why != null) {
                throw OnceAdvisor.newMisuseError(advisor.method, why + ", so its calls would not be guarded");
            }
        }

        if (guardedBeans.add(name, own)
                && started) { // a lazy bean's first call may come when Spring gives out no beans
            own.forEach(OnceAdvisor::resolveClientOrTxEagerly);
        }

        if (bean instanceof Advised proxy) {
            own.forEach(advisor -> AdviceOrder.addOnceAdvisorAndEntryGate(proxy, advisor));
            return bean;
        }
        ProxyFactory factory = new ProxyFactory(bean);
        factory.setProxyTargetClass(true);
        own.forEach(advisor -> AdviceOrder.addOnceAdvisorAndEntryGate(factory, advisor));
        return factory.getProxy(beans.getBeanClassLoader());
    }

    private static Class<?> targetClassOf(Object bean) {
        return ClassUtils.getUserClass(AopProxyUtils.ultimateTargetClass(bean));
    }

    private List<OnceAdvisor> newAdvisorsFor(BeanNameAndType bean) {
        return onceMethodsOf(bean.type()).entrySet().stream()
                .map(entry -> newAdvisorRejectingSelfCalls(bean.name(), bean.type(), entry.getKey(), entry.getValue()))
                .toList();
    }

    private OnceAdvisor newAdvisorRejectingSelfCalls(String name, Class<?> type, Method method, Once once) {
        OnceAdvisor advisor = new OnceAdvisor(beans, guardedBeans, name, type, method, once);
        SelfCallFinder.findSelfCallerOfGuardedMethod(type, called -> advisor.matches(called, type))
                .ifPresent(caller -> {
                    throw OnceAdvisor.newMisuseError(
                            method,
                            caller + " calls it on the same object, which goes round the proxy and is not guarded:"
                                    + " call it from another bean, or inject this one with @Lazy");
                });
        return advisor;
    }

    private boolean isLifecycleCallback(String name, Class<?> type, Method method) {
        List<String> callbacks = new ArrayList<>();
        if (beans.containsBeanDefinition(name)) {
            BeanDefinition definition = beans.getMergedBeanDefinition(name);
            callbacks.add(definition.getInitMethodName());
            callbacks.add(definition.getDestroyMethodName());
        }
        callbacks.add(InitializingBean.class.isAssignableFrom(type) ? "afterPropertiesSet" : null);
        callbacks.add(DisposableBean.class.isAssignableFrom(type) ? "destroy" : null);
        return method.getParameterCount() == 0 && callbacks.contains(method.getName())
                || AnnotatedElementUtils.isAnnotated(method, "jakarta.annotation.PostConstruct")
                || AnnotatedElementUtils.isAnnotated(method, "jakarta.annotation.PreDestroy");
    }

    private Map<Method, Once> onceMethodsOf(Class<?> type) {
        return methods.computeIfAbsent(type, OncePostProcessor::findOnceMethods);
    }

    private static Map<Method, Once> findOnceMethods(Class<?> type) {
        MethodIntrospector.MetadataLookup<Once> lookup =
                method -> AnnotatedElementUtils.findMergedAnnotation(method, Once.class);
        return AnnotationUtils.isCandidateClass(type, Once.class)
                ? MethodIntrospector.selectMethods(type, lookup)
                : Map.of();
    }

    private static String whyProxyCannotIntercept(Object bean, Class<?> type, Method method) {
        int modifiers = method.getModifiers();
        boolean byInterfaces = AopUtils.isJdkDynamicProxy(bean);
        int bad = modifiers & (Modifier.PRIVATE | Modifier.STATIC | (byInterfaces ? 0 : Modifier.FINAL));
        if (bad != 0) {
            return "the method is " + Modifier.toString(bad);
        }
        if (byInterfaces) {
            boolean declared = Arrays.stream(bean.getClass().getInterfaces())
                    .flatMap(iface -> Arrays.stream(iface.getMethods()))
                    .anyMatch(m -> AopUtils.getMostSpecificMethod(m, type).equals(method));
            return declared ? null : "the bean's proxy has only the methods of its interfaces";
        }
        if (Modifier.isFinal(type.getModifiers())) {
            return "the class is final";
        }
        boolean inherited = (modifiers & (Modifier.PUBLIC | Modifier.PROTECTED)) != 0
                || method.getDeclaringClass().getPackage() == type.getPackage();
        return inherited ? null : "the method is package-private in another package than the bean";
    }

    @Override
    public void afterSingletonsInstantiated() {
        for (String name : beans.getSingletonNames()) {
            Object bean = beans.getSingleton(name);
            if (bean instanceof Advised proxy && guardedBeans.contains(name)) {
                AdviceOrder.moveGatesLastAndDetectRepeats(proxy);
            }
            if (bean == null || guardedBeans.contains(name) || bean instanceof AopInfrastructureBean) {
                continue;
            }
            Set<Method> own = onceMethodsOf(targetClassOf(bean)).keySet();
            if (!own.isEmpty() && !isMock(bean)) {
                throw OnceAdvisor.newMisuseError(
                        own.iterator().next(),
                        "the bean '" + name + "' has no proxy. It was registered as an instance, or a "
                                + "BeanPostProcessor needs it and has to inject it with @Lazy");
            }
        }
        started = true;
        guardedBeans.allAdvisors().forEach(OnceAdvisor::resolveClientOrTxEagerly);
    }

    /** Tests register the mocks of {@code @MockitoBean} as instances. */
    private boolean isMock(Object bean) {
        if (!ClassUtils.isPresent("org.mockito.Mockito", beans.getBeanClassLoader())) {
            return false;
        }
        Class<?> mockito = ClassUtils.resolveClassName("org.mockito.Mockito", beans.getBeanClassLoader());
        Method mockingDetails = ClassUtils.getMethod(mockito, "mockingDetails", Object.class);
        Object details = ReflectionUtils.invokeMethod(mockingDetails, null, bean);
        return (Boolean)
                ReflectionUtils.invokeMethod(ClassUtils.getMethod(mockingDetails.getReturnType(), "isMock"), details);
    }
}
