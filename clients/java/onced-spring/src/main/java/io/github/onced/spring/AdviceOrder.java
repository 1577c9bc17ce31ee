package io.github.onced.spring;

import java.util.List;
import org.springframework.aop.Advisor;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.beans.factory.config.BeanPostProcessor;

/**
 * Keeps {@link Once} outside a transaction, and inside retries and validation. An order number cannot do that: Spring
 * Retry's is next to that of transactions. As a post-processor without an order, this sees the finished proxy.
 */
final class AdviceOrder implements BeanPostProcessor {
    /** Adds the advisor right before that of transactions, or else last. */
    static void insert(Advised proxy, OnceAdvisor once) {
        if (proxy.indexOf((Advisor) once) >= 0) { // one object under two names
            return;
        }
        Advisor[] chain = proxy.getAdvisors();
        int at = 0;
        while (at < chain.length && !is(chain[at], "TransactionInterceptor")) {
            at++;
        }
        proxy.addAdvisor(at, once);
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof Advised proxy) {
            List<Advisor> chain = List.of(proxy.getAdvisors());
            for (int i = 0; i < chain.size(); i++) {
                if (chain.get(i) instanceof OnceAdvisor once) {
                    chain.subList(i, chain.size()).forEach(inner -> check(proxy, once, inner));
                }
            }
        }
        return bean;
    }

    private static void check(Advised proxy, OnceAdvisor once, Advisor inner) {
        if (is(inner, "Retry") && once.hasAnnotation("Retryable")) {
            throw OnceAdvisor.misuse(
                    once.method,
                    "@Retryable would repeat the method under one claim: "
                            + "give retries a lower order than transactions");
        }
        if (is(inner, "MethodValidationInterceptor")) { // or a bad argument would leave the key uncertain
            proxy.addAdvisor(proxy.indexOf((Advisor) once), new DefaultPointcutAdvisor(once, inner.getAdvice()));
        }
    }

    /** It goes by names, because the application need not have these libraries. */
    private static boolean is(Advisor advisor, String name) {
        Class<?> type = advisor.getAdvice().getClass();
        while (type != null && !type.getSimpleName().contains(name)) {
            type = type.getSuperclass();
        }
        return type != null;
    }
}
