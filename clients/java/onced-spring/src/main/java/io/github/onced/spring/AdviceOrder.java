package io.github.onced.spring;

import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.aop.Advisor;
import org.springframework.aop.PointcutAdvisor;
import org.springframework.aop.aspectj.AspectJPrecedenceInformation;
import org.springframework.aop.framework.Advised;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.beans.factory.config.BeanPostProcessor;

/**
 * Keeps {@link Once} outside a transaction, and inside retries, validation and security. An order number cannot do
 * that: Spring Retry's is next to that of transactions. As a post-processor without an order, this sees the finished
 * proxy.
 */
final class AdviceOrder implements BeanPostProcessor {
    private static final Log LOG = LogFactory.getLog(Once.class);

    private final Set<String> warned = ConcurrentHashMap.newKeySet(); // a prototype comes here again and again

    /** Adds the advisor right before that of transactions, or else last. Its gate goes to the very end. */
    static void addOnceAdvisorAndEntryGate(Advised proxy, OnceAdvisor once) {
        Advisor[] chain = proxy.getAdvisors();
        int at = 0;
        while (at < chain.length && !adviceClassNameContains(chain[at], "TransactionInterceptor")) {
            at++;
        }
        proxy.addAdvisor(at, once);
        proxy.addAdvisor(once.entryGate);
    }

    /** A later post-processor may have appended advice. */
    static void moveGatesLastAndDetectRepeats(Advised proxy) {
        for (Advisor advisor : proxy.getAdvisors()) {
            if (advisor instanceof OnceAdvisor once) {
                proxy.removeAdvisor(once.entryGate);
                List<Advisor> chain = List.of(proxy.getAdvisors());
                if (chain.stream().skip(chain.indexOf(once)).anyMatch(inner -> mayRepeatMethod(inner, once))) {
                    once.repeats.markPresent();
                }
                proxy.addAdvisor(once.entryGate);
            }
        }
    }

    private static boolean mayRepeatMethod(Advisor inner, OnceAdvisor once) {
        boolean applies = !(inner instanceof PointcutAdvisor advisor) || once.isMatchedBy(advisor.getPointcut());
        return applies && !(inner instanceof OnceAdvisor) && !adviceClassNameContains(inner, "TransactionInterceptor");
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof Advised proxy) {
            moveGatesLastAndDetectRepeats(proxy);
            List<Advisor> chain = List.of(proxy.getAdvisors());
            for (int i = 0; i < chain.size(); i++) {
                if (chain.get(i) instanceof OnceAdvisor once) {
                    chain.subList(i, chain.size()).forEach(inner -> copyAdviceBeforeOnceOrWarn(proxy, once, inner));
                }
            }
        }
        return bean;
    }

    private void copyAdviceBeforeOnceOrWarn(Advised proxy, OnceAdvisor once, Advisor inner) {
        if (!(inner instanceof PointcutAdvisor advisor)
                || inner instanceof OnceAdvisor
                || inner.getAdvice() == Entry.GATE
                || !once.isMatchedBy(advisor.getPointcut())) {
            return;
        }
        if (adviceClassNameContains(inner, "MethodValidationInterceptor") || isSecurityAdvice(inner)) {
            // These run outside too. Otherwise a replay would be unchecked, and a refusal would leave the key
            // uncertain.
            proxy.addAdvisor(proxy.indexOf((Advisor) once), new DefaultPointcutAdvisor(once, inner.getAdvice()));
        } else if (Stream.of("TransactionInterceptor", "ExceptionTranslationInterceptor")
                .noneMatch(name -> adviceClassNameContains(inner, name))) {
            String name = inner instanceof AspectJPrecedenceInformation aspect
                    ? "the aspect '" + aspect.getAspectName() + "'"
                    : inner.getAdvice().getClass().getName();
            String warning =
                    OnceAdvisor.describeMethod(once.method) + ": " + name + " runs inside it, so a replay skips that."
                            + " If it must see every call, as a check of permissions must, give it a lower order than transactions";
            if (warned.add(warning)) {
                LOG.warn(warning);
            }
        }
    }

    private static boolean isSecurityAdvice(Advisor advisor) {
        return adviceClassHierarchy(advisor)
                .anyMatch(type -> type.getName().startsWith("org.springframework.security."));
    }

    /** It goes by names, because the application need not have these libraries. */
    private static boolean adviceClassNameContains(Advisor advisor, String name) {
        return adviceClassHierarchy(advisor)
                .anyMatch(type -> type.getSimpleName().contains(name));
    }

    private static Stream<Class<?>> adviceClassHierarchy(Advisor advisor) {
        return Stream.iterate(advisor.getAdvice().getClass(), type -> type != null, Class::getSuperclass);
    }
}
