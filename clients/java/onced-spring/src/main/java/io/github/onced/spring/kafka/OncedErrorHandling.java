package io.github.onced.spring.kafka;

import java.time.Duration;
import java.util.Objects;
import org.springframework.kafka.listener.AbstractMessageListenerContainer;

/**
 * Gives listener containers an error handler that loses no record. A record waits, with its partition paused, while its
 * key is in flight, the cluster is unavailable, or a redrive can settle it. A record that needs an operator is copied to a
 * dead-letter topic, and waits until it is there.
 *
 * <p>Spring Boot makes this bean from the properties {@code onced.kafka.*}, and installs it in the containers of all
 * factories and in all containers that are beans. There it takes only onced's own errors, unless the listener has
 * {@code @Once} or uses {@link KafkaCall}.
 *
 * @param deadLetterTopic the name of the dead-letter topic, in which {@code {topic}} and {@code {group}} are replaced.
 *     Null means {@code {topic}-dlt}
 * @param retryNotStartedFor how long a record whose work does not start is delivered again, before it becomes a dead
 *     letter. Null means 5 minutes
 */
public record OncedErrorHandling(String deadLetterTopic, Duration retryNotStartedFor) {
    /** Checks the settings, and fills in the defaults. */
    public OncedErrorHandling {
        deadLetterTopic =
                Objects.requireNonNullElse(deadLetterTopic, "{topic}-dlt").strip();
        retryNotStartedFor = Objects.requireNonNullElse(retryNotStartedFor, Duration.ofMinutes(5));
        if (!deadLetterTopic.matches("([\\w.-]|\\{topic}|\\{group}){1,249}") || deadLetterTopic.equals("{topic}")) {
            throw new IllegalArgumentException("onced.kafka.dead-letter-topic must name another topic, with letters,"
                    + " digits, . _ - {topic} and {group}; it is \"" + deadLetterTopic + "\"");
        }
        if (retryNotStartedFor.isNegative()) {
            throw new IllegalArgumentException(
                    "onced.kafka.retry-not-started-for must not be negative; it is " + retryNotStartedFor);
        }
    }

    /**
     * Installs the handler in a container that is configured, and has not started. If the container has an error
     * handler, that one still gets all errors that are not onced's.
     *
     * @throws IllegalStateException if the container is running, its listener has an {@code @Once} that is not safe,
     *     or this version of Spring Kafka lacks something that the handler needs
     */
    public void install(AbstractMessageListenerContainer<?, ?> container) {
        installForOncedErrors(container);
        ErrorHandler.fromProxy(container.getCommonErrorHandler()).markListenerGuarded();
    }

    /** Like {@link #install}, but errors that are not onced's stay Spring's unless the listener is guarded. */
    void installForOncedErrors(AbstractMessageListenerContainer<?, ?> container) {
        if (container.isRunning()) {
            throw new IllegalStateException("the container " + container.getListenerId()
                    + " is running: install onced's error handler before it starts");
        }
        SpringKafkaInternals.requireAllPresent();
        ListenerContainers.rejectMisusedOnceAnnotations(container);
        if (!ErrorHandler.isOncedHandler(container.getCommonErrorHandler())) {
            container.setCommonErrorHandler(ErrorHandler.newProxy(container, deadLetterTopic, retryNotStartedFor));
        }
        if (!(container.getApplicationEventPublisher() instanceof ConsumerThread.LifecycleTracker)) {
            container.setApplicationEventPublisher(
                    new ConsumerThread.LifecycleTracker(container.getApplicationEventPublisher()));
        }
    }
}
