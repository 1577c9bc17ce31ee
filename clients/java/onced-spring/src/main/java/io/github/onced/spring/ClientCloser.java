package io.github.onced.spring;

import io.github.onced.Onced;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import org.springframework.beans.factory.DisposableBean;
import org.springframework.beans.factory.support.AbstractBeanDefinition;
import org.springframework.beans.factory.support.MergedBeanDefinitionPostProcessor;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.core.PriorityOrdered;

/**
 * Closes the clients after all other beans, so that an executor can work off its queue. Spring destroys beans in the
 * reverse order of their creation, and creates a post-processor before them all.
 */
final class ClientCloser implements MergedBeanDefinitionPostProcessor, DisposableBean, PriorityOrdered {
    private final Set<String> names = ConcurrentHashMap.newKeySet();
    private final List<Onced> clients = new CopyOnWriteArrayList<>();

    @Override
    public int getOrder() {
        return LOWEST_PRECEDENCE;
    }

    @Override
    public void postProcessMergedBeanDefinition(RootBeanDefinition definition, Class<?> type, String name) {
        String method = definition.getDestroyMethodName();
        boolean closes = method == null || method.equals("close") || method.equals(AbstractBeanDefinition.INFER_METHOD);
        if (type == Onced.class && definition.isSingleton() && closes) {
            definition.setDestroyMethodName("");
            names.add(name);
        }
    }

    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        if (bean instanceof Onced client && names.contains(name)) {
            clients.add(client);
        }
        return bean;
    }

    @Override
    public void destroy() {
        clients.forEach(Onced::close);
    }
}
