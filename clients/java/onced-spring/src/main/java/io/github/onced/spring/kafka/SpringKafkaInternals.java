package io.github.onced.spring.kafka;

import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.util.Arrays;
import java.util.List;
import org.springframework.kafka.config.AbstractKafkaListenerContainerFactory;
import org.springframework.kafka.config.ContainerCustomizer;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.listener.AbstractMessageListenerContainer;
import org.springframework.kafka.listener.CommonErrorHandler;
import org.springframework.kafka.listener.KafkaListenerErrorHandler;
import org.springframework.kafka.listener.adapter.DelegatingInvocableHandler;
import org.springframework.kafka.listener.adapter.HandlerAdapter;
import org.springframework.kafka.listener.adapter.MessagingMessageListenerAdapter;
import org.springframework.messaging.handler.HandlerMethod;
import org.springframework.util.ReflectionUtils;

/** What onced needs of Spring Kafka and the compiler cannot check: fields without a getter, and names of methods. */
enum SpringKafkaInternals {
    CUSTOMIZER(AbstractKafkaListenerContainerFactory.class, "containerCustomizer", ContainerCustomizer.class),
    CONSUMER_FACTORY(AbstractMessageListenerContainer.class, "consumerFactory", ConsumerFactory.class),
    ERROR_HANDLER(MessagingMessageListenerAdapter.class, "errorHandler", KafkaListenerErrorHandler.class),
    ADAPTER(MessagingMessageListenerAdapter.class, "handlerMethod", HandlerAdapter.class),
    ONLY_METHOD(HandlerAdapter.class, "invokerHandlerMethod", HandlerMethod.class),
    DELEGATE(HandlerAdapter.class, "delegatingHandler", DelegatingInvocableHandler.class),
    METHODS(DelegatingInvocableHandler.class, "handlers", List.class);

    /** {@link ErrorHandler} knows these by name. Under another, onced's errors would go to a handler that skips. */
    private static final List<String> HANDLER_METHOD_NAMES = List.of(
            "handleOne", "handleRemaining", "handleBatch", "handleBatchAndReturnRemaining", "handleOtherException");

    private final Class<?> owner;
    private final String name;
    private final Field field; // null if this version lacks it

    SpringKafkaInternals(Class<?> owner, String name, Class<?> type) {
        this.owner = owner;
        this.name = name;
        Field found = ReflectionUtils.findField(owner, name);
        field = found != null && type.isAssignableFrom(found.getType()) && found.trySetAccessible() ? found : null;
    }

    /** Throws if anything is missing. Otherwise that would show only in a consumer's thread, or at the first error. */
    static void requireAllPresent() {
        Arrays.stream(values()).forEach(SpringKafkaInternals::requireField);
        for (String name : HANDLER_METHOD_NAMES) {
            if (Arrays.stream(CommonErrorHandler.class.getMethods())
                    .map(Method::getName)
                    .noneMatch(name::equals)) {
                throw newMissingMemberError(CommonErrorHandler.class, name);
            }
        }
    }

    Object readFieldOf(Object object) {
        return ReflectionUtils.getField(requireField(), object);
    }

    private Field requireField() {
        if (field == null) {
            throw newMissingMemberError(owner, name);
        }
        return field;
    }

    private static IllegalStateException newMissingMemberError(Class<?> owner, String name) {
        return new IllegalStateException(
                "onced-spring cannot guard listeners with this version of Spring Kafka, because "
                        + owner.getSimpleName() + "." + name + " is gone or has changed:"
                        + " upgrade onced-spring, or use the Spring Kafka of Spring Boot 3.5 or 4.2");
    }
}
