package io.github.onced.spring.kafka;

import io.github.onced.spring.Once;
import io.github.onced.spring.Parameters;
import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.listener.AbstractMessageListenerContainer;
import org.springframework.kafka.listener.BatchMessageListener;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.DelegatingMessageListener;
import org.springframework.kafka.listener.adapter.KafkaBackoffAwareMessageListenerAdapter;
import org.springframework.kafka.listener.adapter.MessagingMessageListenerAdapter;
import org.springframework.kafka.support.Acknowledgment;
import org.springframework.messaging.handler.HandlerMethod;
import org.springframework.scheduling.annotation.Async;

/** Finds out how a container is set up, and whether a guarded call is safe in it. */
final class ListenerContainers {
    private ListenerContainers() {}

    /** Returns why a record with a guarded call could be lost, or run twice, in this container. */
    static Optional<String> whyUnsupported(AbstractMessageListenerContainer<?, ?> container) {
        String why = null;
        if (listenerAndDelegates(container).stream().anyMatch(BatchMessageListener.class::isInstance)) {
            why = "it is a batch listener, whose error does not say which record it is for: take one record at a time";
        } else if (listenerAndDelegates(container).stream()
                .anyMatch(KafkaBackoffAwareMessageListenerAdapter.class::isInstance)) {
            why = "it has retry topics, where a record gets another key and can run twice: remove @RetryableTopic";
        } else if (returnsFuture(container)) {
            why = "it returns a future, and Spring commits the offset even if that fails: wait for it in the listener";
        } else if (container.getContainerProperties().isAsyncAcks()) {
            why = "it has asynchronous acknowledgments, so a record cannot be delivered again: turn async-acks off";
        } else if (Boolean.parseBoolean(
                String.valueOf(consumerConfig(container).get(ConsumerConfig.ENABLE_AUTO_COMMIT_CONFIG))
                        .strip())) {
            why = "its consumer also commits the offsets of records that were not handled: turn enable.auto.commit off";
        } else if (isTransactional(container)) {
            why = "its container has a transaction manager, which can roll back after the key is committed:"
                    + " use a container factory without one";
        } else if (container.getGroupId() == null) {
            why = "it has no consumer group, which is part of the key: set groupId";
        }
        return Optional.ofNullable(why).map(w -> cannotGuardMessage(container, w));
    }

    /** Refuses, before any record is read, a listener method whose {@link Once} would not do what it promises. */
    static void rejectMisusedOnceAnnotations(AbstractMessageListenerContainer<?, ?> container) {
        for (Object listener : listenerAndDelegates(container)) {
            for (HandlerMethod handler : handlerMethods(listener)) {
                Class<?> bean = AopUtils.getTargetClass(handler.getBean());
                Method method = AopUtils.getMostSpecificMethod(handler.getMethod(), bean);
                Once once = AnnotatedElementUtils.findMergedAnnotation(method, Once.class);
                if (once != null) {
                    whyUnsupported(container)
                            .or(() -> findOnceMisuse(listener, method, once)
                                    .map(why -> cannotGuardMessage(container, why)))
                            .ifPresent(why -> {
                                throw new IllegalStateException(
                                        "@Once on " + bean.getSimpleName() + "." + method.getName() + ": " + why);
                            });
                }
            }
        }
    }

    /** Returns whether the listener has {@link Once}, or its code shows that it uses {@link KafkaCall}. */
    static boolean usesOnceOrKafkaCall(AbstractMessageListenerContainer<?, ?> container) {
        for (Object listener : listenerAndDelegates(container)) {
            List<HandlerMethod> handlers = handlerMethods(listener);
            if (handlers.isEmpty() && new KafkaCallFinder(listener).usesKafkaCall()) {
                return true;
            }
            for (HandlerMethod handler : handlers) {
                if (new KafkaCallFinder(handler.getBean()).usesKafkaCall(handler.getMethod())) {
                    return true;
                }
            }
        }
        return false;
    }

    /** Returns, for each method of an annotated listener, the classes that its parameters name. */
    static List<Set<Class<?>>> listenerParameterClasses(AbstractMessageListenerContainer<?, ?> container) {
        return listenerAndDelegates(container).stream()
                .flatMap(listener -> handlerMethods(listener).stream())
                .map(handler -> Parameters.classesOf(handler.getMethod(), AopUtils.getTargetClass(handler.getBean())))
                .toList();
    }

    private static Optional<String> findOnceMisuse(Object listener, Method method, Once once) {
        String why = null;
        if (!once.key().contains("@kafkaCall.")) {
            why = "its key lacks the consumer group, so a second group would skip the records:"
                    + " write key = \"@kafkaCall.of(#record)\", or \"@kafkaCall.of(#record, ID)\"";
        } else if (Arrays.asList(method.getParameterTypes()).contains(Acknowledgment.class)) {
            why = "it would acknowledge before its work is committed, and never at a replay:"
                    + " let the container acknowledge";
        } else if (SpringKafkaInternals.ERROR_HANDLER.readFieldOf(listener) != null) {
            why = "its errorHandler would get onced's errors first, and can swallow them: use a CommonErrorHandler";
        } else if (AnnotatedElementUtils.hasAnnotation(method, Async.class)
                || AnnotatedElementUtils.hasAnnotation(method.getDeclaringClass(), Async.class)) {
            why = "the offset would be committed before it has run: remove @Async";
        }
        return Optional.ofNullable(why);
    }

    private static String cannotGuardMessage(AbstractMessageListenerContainer<?, ?> container, String why) {
        return "onced cannot guard the listener " + container.getListenerId() + ", because " + why;
    }

    static boolean returnsFuture(AbstractMessageListenerContainer<?, ?> container) {
        return findFutureReturningListener(container).isPresent();
    }

    static Optional<MessagingMessageListenerAdapter<?, ?>> findFutureReturningListener(
            AbstractMessageListenerContainer<?, ?> container) {
        for (Object listener : listenerAndDelegates(container)) {
            if (listener instanceof MessagingMessageListenerAdapter<?, ?> adapter && adapter.isAsyncReplies()) {
                return Optional.of(adapter);
            }
        }
        return Optional.empty();
    }

    @SuppressWarnings("removal") // the deprecated kind of transaction manager still works
    static boolean isTransactional(AbstractMessageListenerContainer<?, ?> container) {
        ContainerProperties properties = container.getContainerProperties();
        return properties.getKafkaAwareTransactionManager() != null || properties.getTransactionManager() != null;
    }

    /** Returns the settings of the container's consumers. */
    static Map<String, Object> consumerConfig(AbstractMessageListenerContainer<?, ?> container) {
        ConsumerFactory<?, ?> factory =
                (ConsumerFactory<?, ?>) SpringKafkaInternals.CONSUMER_FACTORY.readFieldOf(container);
        Map<String, Object> config = new HashMap<>(factory.getConfigurationProperties());
        Properties overrides = container.getContainerProperties().getKafkaConsumerProperties();
        overrides.stringPropertyNames().forEach(name -> config.put(name, overrides.getProperty(name)));
        overrides.forEach((name, value) -> config.put(name.toString(), value));
        return config;
    }

    /** Returns the container's listener, and those that it wraps. */
    private static List<Object> listenerAndDelegates(AbstractMessageListenerContainer<?, ?> container) {
        List<Object> chain = new ArrayList<>();
        Object listener = container.getContainerProperties().getMessageListener();
        while (listener != null) {
            chain.add(listener);
            listener = listener instanceof DelegatingMessageListener<?> outer ? outer.getDelegate() : null;
        }
        return chain;
    }

    private static List<HandlerMethod> handlerMethods(Object listener) {
        Object adapter = listener instanceof MessagingMessageListenerAdapter
                ? SpringKafkaInternals.ADAPTER.readFieldOf(listener)
                : null;
        if (adapter == null) {
            return List.of();
        }
        if (SpringKafkaInternals.ONLY_METHOD.readFieldOf(adapter) instanceof HandlerMethod only) {
            return List.of(only);
        }
        return ((List<?>) SpringKafkaInternals.METHODS.readFieldOf(SpringKafkaInternals.DELEGATE.readFieldOf(adapter)))
                .stream().map(HandlerMethod.class::cast).toList();
    }
}
