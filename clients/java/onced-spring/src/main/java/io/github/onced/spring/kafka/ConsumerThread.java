package io.github.onced.spring.kafka;

import io.github.onced.Call;
import io.github.onced.Integration;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.kafka.event.ConsumerStartingEvent;
import org.springframework.kafka.event.ConsumerStoppedEvent;
import org.springframework.kafka.listener.AbstractMessageListenerContainer;
import org.springframework.kafka.support.KafkaUtils;

/** The thread of a consumer that has onced's error handler. */
final class ConsumerThread {
    private static final ThreadLocal<ConsumerThread> CURRENT = new ThreadLocal<>();

    /** Passes a container's events on. Those of a consumer's start and end come in its own thread. */
    record LifecycleTracker(ApplicationEventPublisher next) implements ApplicationEventPublisher {
        @Override
        public void publishEvent(Object event) {
            if (event instanceof ConsumerStartingEvent starting
                    && starting.getSource() instanceof AbstractMessageListenerContainer<?, ?> container
                    && ErrorHandler.isOncedHandler(container.getCommonErrorHandler())) {
                CURRENT.set(new ConsumerThread(container));
            } else if (event instanceof ConsumerStoppedEvent) {
                CURRENT.remove();
            }
            if (next != null) {
                next.publishEvent(event);
            }
        }
    }

    /** The listener may make no guarded call. The error handler stops its container. */
    static final class Unsupported extends IllegalStateException {
        private static final long serialVersionUID = 1L;

        Unsupported(String why) {
            super(why);
        }
    }

    /** Stops the container, and commits nothing. An exception would go to a handler that may skip the record. */
    static final class Fatal extends Error {
        private static final long serialVersionUID = 1L;

        Fatal(String message, Throwable cause) {
            super(message, cause);
        }
    }

    private final AbstractMessageListenerContainer<?, ?> container;
    private final String group;
    private final ErrorHandler handler;
    private boolean guarded;
    private Set<Class<?>> parameterClasses; // null if the listener has no annotated methods
    private boolean severalMethods;
    private String lastKey;
    private ConsumerRecord<?, ?> currentRecord;
    private Call.Delivery delivery;

    private ConsumerThread(AbstractMessageListenerContainer<?, ?> container) {
        this.container = container;
        this.group = container.getGroupId();
        this.handler = ErrorHandler.fromProxy(container.getCommonErrorHandler());
    }

    /** Looks at the container only now, so that a listener without guarded calls is left alone. */
    private void checkContainerAndMarkGuarded() {
        ListenerContainers.whyUnsupported(container).ifPresent(why -> {
            throw new Unsupported(why);
        });
        List<Set<Class<?>>> methods = ListenerContainers.listenerParameterClasses(container);
        parameterClasses =
                methods.isEmpty() ? null : methods.stream().flatMap(Set::stream).collect(Collectors.toSet());
        severalMethods = methods.size() > 1;
        handler.markListenerGuarded();
        guarded = true;
    }

    static Optional<ConsumerThread> current() {
        return Optional.ofNullable(CURRENT.get());
    }

    static ConsumerThread requireCurrent() {
        ConsumerThread thread = CURRENT.get();
        if (thread == null && KafkaUtils.getConsumerGroupId() != null) {
            throw new Fatal(
                    "this listener's container lacks onced's error handler, so it could lose records:"
                            + " pass it to OncedErrorHandling.install after you have configured it, and before it starts",
                    null);
        }
        if (thread == null) {
            throw new IllegalStateException("KafkaCall works only in the thread that Spring Kafka calls a listener in:"
                    + " elsewhere the group is unknown, and the offset is committed whatever becomes of the call");
        }
        if (!thread.guarded) {
            thread.checkContainerAndMarkGuarded();
        }
        return thread;
    }

    /** Returns the container of this one consumer, not its concurrent parent. */
    AbstractMessageListenerContainer<?, ?> container() {
        return container;
    }

    String group() {
        return group;
    }

    DeadLetterPublisher deadLetterPublisher() {
        return handler.deadLetterPublisher();
    }

    /** Lets the value's class count where the listener may get another class with the same fields. */
    Call addValueClassToCall(Object value, Call call) {
        return Integration.classes(call, value, parameterClasses, severalMethods);
    }

    /** Returns the call as one of this delivery. A record that is fetched again is another object. */
    Call bindCallToRecordDelivery(ConsumerRecord<?, ?> record, Call call) {
        if (record != currentRecord) {
            currentRecord = record;
            delivery = new Call.Delivery();
        }
        lastKey = call.storedKey();
        return call.within(delivery);
    }

    /** After an error, a container that does not seek delivers the same object again. */
    void endDelivery() {
        currentRecord = null;
    }

    /** Returns whether this is the key of the current record, and not that of some other call of the listener. */
    boolean isKeyOfLastCall(String key) {
        return key != null && key.equals(lastKey);
    }
}
