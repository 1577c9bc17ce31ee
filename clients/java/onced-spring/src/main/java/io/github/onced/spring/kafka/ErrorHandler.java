package io.github.onced.spring.kafka;

import io.github.onced.Failed;
import io.github.onced.OncedException;
import io.github.onced.Refused;
import io.github.onced.Uncertain;
import io.github.onced.spring.Verdicts;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RecordDeserializationException;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.NestedExceptionUtils;
import org.springframework.kafka.KafkaException;
import org.springframework.kafka.listener.AbstractMessageListenerContainer;
import org.springframework.kafka.listener.CommonErrorHandler;
import org.springframework.kafka.listener.ContainerProperties.AckMode;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.kafka.support.serializer.DeserializationException;

/**
 * The error handler of one container. It takes onced's errors, and passes the others to the handler that the container
 * had. It is a proxy so that it also passes on the methods that only some versions of Spring Kafka have.
 */
final class ErrorHandler implements InvocationHandler {
    private static final Log LOG = LogFactory.getLog(OncedErrorHandling.class);

    /** How long a consumer blocks for a dead letter. After that only the partition waits. */
    private static final Duration DEAD_LETTER_WAIT = Duration.ofSeconds(1);

    /** How long the client may need, after an outage, to record an outcome that it has kept. */
    private static final Duration QUEUED_OUTCOME_WAIT = Duration.ofSeconds(30);

    private final AbstractMessageListenerContainer<?, ?> container;
    private final Duration retryNotStartedFor;
    private final CommonErrorHandler applicationHandler;
    private final DefaultErrorHandler springDefaultHandler = new DefaultErrorHandler();
    private final DefaultErrorHandler deadLetteringHandler = new DefaultErrorHandler(this::deadLetterAfterRetries);
    private final DeadLetterPublisher deadLetters;
    private final WaitingRecords waitingRecords;
    private volatile Boolean guarded; // null until the container has its listener, and somebody asks

    private ErrorHandler(
            AbstractMessageListenerContainer<?, ?> container, String deadLetterTopic, Duration retryNotStartedFor) {
        this.container = container;
        this.retryNotStartedFor = retryNotStartedFor;
        applicationHandler = container.getCommonErrorHandler();
        deadLetters = new DeadLetterPublisher(container, deadLetterTopic);
        waitingRecords = new WaitingRecords(container, deadLetters);
        deadLetteringHandler.setResetStateOnRecoveryFailure(false);
        ListenerContainers.findFutureReturningListener(container)
                .ifPresent(adapter -> adapter.setCallbackForAsyncFailure(this::logAndDeadLetterAsyncFailure));
    }

    static CommonErrorHandler newProxy(
            AbstractMessageListenerContainer<?, ?> container, String deadLetterTopic, Duration retryNotStartedFor) {
        return (CommonErrorHandler) Proxy.newProxyInstance(
                CommonErrorHandler.class.getClassLoader(),
                new Class<?>[] {CommonErrorHandler.class},
                new ErrorHandler(container, deadLetterTopic, retryNotStartedFor));
    }

    /** The handler must be ours. */
    static ErrorHandler fromProxy(CommonErrorHandler handler) {
        return (ErrorHandler) Proxy.getInvocationHandler(handler);
    }

    /** From now on no record is skipped, whatever its error. */
    synchronized void markListenerGuarded() {
        guarded = true;
    }

    private boolean isListenerGuarded() {
        if (guarded == null) {
            boolean uses = ListenerContainers.usesOnceOrKafkaCall(container);
            synchronized (this) {
                guarded = uses || Boolean.TRUE.equals(guarded);
            }
        }
        return guarded;
    }

    DeadLetterPublisher deadLetterPublisher() {
        return deadLetters;
    }

    static boolean isOncedHandler(CommonErrorHandler handler) {
        return handler != null
                && Proxy.isProxyClass(handler.getClass())
                && Proxy.getInvocationHandler(handler) instanceof ErrorHandler;
    }

    @Override
    @SuppressWarnings("unchecked")
    public Object invoke(Object proxy, Method method, Object[] args) throws Throwable {
        List<ConsumerRecord<?, ?>> records = new ArrayList<>();
        switch (method.getName()) {
            case "handleOne" -> records.add((ConsumerRecord<?, ?>) args[1]);
            case "handleRemaining" -> records.addAll((List<ConsumerRecord<?, ?>>) args[1]);
            case "handleBatch", "handleBatchAndReturnRemaining" ->
                ((ConsumerRecords<?, ?>) args[1]).forEach(records::add);
            case "handleOtherException" -> {
                if (args[0] instanceof RecordDeserializationException unreadable
                        && handlerForOtherErrors() == deadLetteringHandler) {
                    deadLetterUnreadableRecord(unreadable, (Consumer<?, ?>) args[1]);
                    return null;
                }
            }
            case "clearThreadState" -> deadLetters.close(); // a consumer ends
            case "equals" -> {
                return proxy == args[0];
            }
            default -> {}
        }
        if (records.isEmpty()) {
            return AopUtils.invokeJoinpointUsingReflection(handlerForOtherErrors(), method, args);
        }

        ConsumerThread.current().ifPresent(ConsumerThread::endDelivery);
        Exception thrown = (Exception) args[0];
        Consumer<?, ?> consumer = (Consumer<?, ?>) args[2];
        Optional<OncedException> error = Verdicts.behind(thrown);
        Optional<ConsumerThread.Unsupported> refusal = findOutermostCause(thrown, ConsumerThread.Unsupported.class);
        if (refusal.isPresent()) {
            throw seekBackAndStopContainer(refusal.get().getMessage(), thrown, records, consumer);
        }
        if (error.isEmpty()) {
            if (applicationHandler == null && ListenerContainers.isTransactional(container)) {
                // Without a handler the transaction is rolled back, and the AfterRollbackProcessor takes over. It does
                // not learn of the records that the container has given to this handler.
                if (method.getName().equals("handleRemaining")) {
                    seekBackTo(records.subList(1, records.size()), consumer);
                }
                throw thrown;
            }
            return AopUtils.invokeJoinpointUsingReflection(handlerForOtherErrors(), method, args);
        }

        Optional<String> unsupported = ListenerContainers.whyUnsupported(container);
        boolean handled;
        if (unsupported.isEmpty()) {
            handled = skipPauseOrDeadLetter(error.get(), records.get(0));
        } else if (ListenerContainers.returnsFuture(container)
                && records.size() == 1
                && waitingRecordFor(records.get(0))
                        .deadLetterOrPause(deadLetterReason(error.get()), Duration.ofMinutes(1))) {
            LOG.error(unsupported.get()); // Spring has acknowledged the record, so it cannot wait
            handled = true;
        } else {
            throw seekBackAndStopContainer(unsupported.get(), thrown, records, consumer);
        }
        if (method.getName().equals("handleOne")) {
            return handled;
        }
        seekBackTo(records.subList(handled ? 1 : 0, records.size()), consumer);
        if (!handled) { // the container commits the record's offset if this method returns
            throw new KafkaException("the record will be delivered again", KafkaException.Level.DEBUG, thrown);
        }
        return null;
    }

    /** Returns the handler for errors that are not onced's. A listener that is not guarded keeps Spring's. */
    private CommonErrorHandler handlerForOtherErrors() {
        if (applicationHandler != null) {
            return applicationHandler;
        }
        return isListenerGuarded()
                        && ListenerContainers.whyUnsupported(container).isEmpty()
                ? deadLetteringHandler
                : springDefaultHandler;
    }

    /** Returns whether the record's offset may be committed. Otherwise its partition is paused. */
    private boolean skipPauseOrDeadLetter(OncedException error, ConsumerRecord<?, ?> record) {
        FailedRecordAction action = FailedRecordAction.forError(error);
        // After another call than the record's own, the rest of the listener may be undone.
        if (action == FailedRecordAction.DONE
                && ConsumerThread.current()
                        .filter(thread -> thread.isKeyOfLastCall(error.key()))
                        .isPresent()) {
            LOG.info(record.topic() + "-" + record.partition() + "@" + record.offset() + " was handled before: "
                    + error.getMessage());
            return true;
        }
        WaitingRecords.WaitingRecord waiting = waitingRecordFor(record);
        boolean outcomeIsKept = error instanceof Uncertain && waiting.hasWaitedForCause("unrecorded");
        boolean waits = action == FailedRecordAction.WAIT
                || (action == FailedRecordAction.RETRY && !waiting.isOverdue(error.code(), retryNotStartedFor))
                || (outcomeIsKept && !waiting.isOverdue(error.code(), QUEUED_OUTCOME_WAIT));
        if (!waits) {
            return waiting.deadLetterOrPause(deadLetterReason(error), DEAD_LETTER_WAIT);
        }
        waiting.pausePartitionWithBackoff(
                error.code(), error.getMessage(), error instanceof Refused r ? r.retryAfter() : Duration.ZERO);
        return false;
    }

    /** Takes a record that Spring's default handler has given up, and would skip. */
    private void deadLetterAfterRetries(ConsumerRecord<?, ?> record, Exception thrown) {
        String cause =
                findOutermostCause(thrown, DeserializationException.class).isPresent()
                        ? "unreadable"
                        : "listener_error";
        if (!waitingRecordFor(record).deadLetterOrPause(deadLetterReason(cause, thrown), DEAD_LETTER_WAIT)) {
            throw new KafkaException("the record is not on the dead-letter topic yet");
        }
    }

    /** Takes a record at which poll has thrown. The consumer's position is still at that record. */
    private void deadLetterUnreadableRecord(RecordDeserializationException unreadable, Consumer<?, ?> consumer) {
        TopicPartition partition = unreadable.topicPartition();
        if (waitingRecords
                .getOrCreate(partition, unreadable.offset(), unreadable.timestamp())
                .deadLetterOrPause(deadLetterReason("unreadable", unreadable), DEAD_LETTER_WAIT)) {
            consumer.seek(partition, unreadable.offset() + 1);
            AckMode mode = container.getContainerProperties().getAckMode();
            if (mode != AckMode.MANUAL && mode != AckMode.MANUAL_IMMEDIATE) {
                consumer.commitAsync(Map.of(partition, new OffsetAndMetadata(unreadable.offset() + 1)), null);
            }
        }
    }

    /** Spring Kafka 3 only logs a failed future. Version 4 replaces this callback, and calls the error handler. */
    private void logAndDeadLetterAsyncFailure(ConsumerRecord<?, ?> record, RuntimeException thrown) {
        TopicPartition partition = new TopicPartition(record.topic(), record.partition());
        LOG.error("the future for " + partition + "@" + record.offset() + " has failed", thrown);
        Verdicts.behind(thrown).ifPresent(error -> {
            ListenerContainers.whyUnsupported(container).ifPresent(LOG::error);
            deadLetters.publishInBackground(partition, record.offset(), deadLetterReason(error));
        });
    }

    private KafkaException seekBackAndStopContainer(
            String why, Exception thrown, List<ConsumerRecord<?, ?>> records, Consumer<?, ?> consumer) {
        seekBackTo(records, consumer);
        container.stopAbnormally(() -> {});
        ConsumerRecord<?, ?> first = records.get(0);
        String message = why + ". It is stopped at " + first.topic() + "-" + first.partition() + "@" + first.offset();
        if (ListenerContainers.isTransactional(container)) {
            throw new ConsumerThread.Fatal(message, thrown); // the AfterRollbackProcessor could skip the record
        }
        LOG.error(message, thrown);
        return new KafkaException(message, KafkaException.Level.DEBUG, thrown);
    }

    private WaitingRecords.WaitingRecord waitingRecordFor(ConsumerRecord<?, ?> record) {
        return waitingRecords.getOrCreate(
                new TopicPartition(record.topic(), record.partition()), record.offset(), record.timestamp());
    }

    private static DeadLetterPublisher.Reason deadLetterReason(OncedException error) {
        return new DeadLetterPublisher.Reason(
                error.key(), error instanceof Failed ? "failed" : error.code(), error.getMessage());
    }

    private static DeadLetterPublisher.Reason deadLetterReason(String cause, Exception thrown) {
        return new DeadLetterPublisher.Reason(
                null, cause, NestedExceptionUtils.getMostSpecificCause(thrown).toString());
    }

    /** Has the next poll return these records again. */
    private static void seekBackTo(List<ConsumerRecord<?, ?>> records, Consumer<?, ?> consumer) {
        Map<TopicPartition, Long> first = new HashMap<>();
        records.forEach(r -> first.putIfAbsent(new TopicPartition(r.topic(), r.partition()), r.offset()));
        first.keySet().retainAll(consumer.assignment());
        first.forEach(consumer::seek);
    }

    private static <T> Optional<T> findOutermostCause(Throwable thrown, Class<T> type) {
        return Stream.iterate(thrown, t -> t != null, Throwable::getCause)
                .limit(100) // causes can form a circle
                .filter(type::isInstance)
                .map(type::cast)
                .findFirst();
    }
}
