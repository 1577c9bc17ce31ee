package io.github.onced.spring.kafka;

import java.time.Duration;
import java.util.HashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.apache.kafka.common.TopicPartition;
import org.springframework.kafka.listener.MessageListenerContainer;

/**
 * The records at which the partitions of one container wait. A partition waits by being paused, so its consumer keeps
 * polling: it stays in its group, serves its other partitions, and takes part in a rebalance or a shutdown at once.
 */
final class WaitingRecords {
    private static final Log LOG = LogFactory.getLog(OncedErrorHandling.class);
    private static final String DEAD_LETTER = "dead_letter";
    private static final long FIRST_PAUSE_MS = 100;
    private static final long MAX_PAUSE_MS = 5000;
    private static final Duration LOG_EVERY = Duration.ofMinutes(1);
    private static final Duration FORGET_AFTER = Duration.ofMinutes(10);

    private final Map<TopicPartition, WaitingRecord> byPartition = new ConcurrentHashMap<>();
    private final MessageListenerContainer container;
    private final DeadLetterPublisher deadLetters;

    WaitingRecords(MessageListenerContainer container, DeadLetterPublisher deadLetters) {
        this.container = container;
        this.deadLetters = deadLetters;
    }

    WaitingRecord getOrCreate(TopicPartition partition, long offset, long timestamp) {
        return byPartition.compute(
                partition,
                (p, old) -> old != null
                                && old.offset == offset
                                && old.timestamp == timestamp
                                && elapsedSince(old.pausedAt).compareTo(FORGET_AFTER) < 0
                        ? old
                        : new WaitingRecord(partition, offset, timestamp));
    }

    private static Duration elapsedSince(long nanos) {
        return Duration.ofNanos(System.nanoTime() - nanos);
    }

    /** One record that has failed. Its methods are synchronized because a rebalance hands it to another thread. */
    final class WaitingRecord {
        private final TopicPartition partition;
        private final long offset;
        private final long timestamp;
        private final Set<String> causes = new HashSet<>();
        private volatile long pausedAt = System.nanoTime();
        private long pauseMs = FIRST_PAUSE_MS;
        private String cause;
        private long causeAt;
        private long loggedAt;
        private Future<?> pendingDeadLetter;

        private WaitingRecord(TopicPartition partition, long offset, long timestamp) {
            this.partition = partition;
            this.offset = offset;
            this.timestamp = timestamp;
        }

        synchronized boolean hasWaitedForCause(String cause) {
            return causes.contains(cause);
        }

        /** Returns whether the record has waited so long for this cause alone, or has been given up already. */
        synchronized boolean isOverdue(String cause, Duration limit) {
            return DEAD_LETTER.equals(this.cause)
                    || (cause.equals(this.cause) ? elapsedSince(causeAt) : Duration.ZERO).compareTo(limit) >= 0;
        }

        /** Pauses the partition for a while. The caller has the record delivered again. */
        synchronized void pausePartitionWithBackoff(String cause, String detail, Duration atLeast) {
            pausedAt = System.nanoTime();
            boolean changed = !cause.equals(this.cause);
            if (changed) {
                this.cause = cause;
                causes.add(cause);
                causeAt = pausedAt;
            }
            if (changed || elapsedSince(loggedAt).compareTo(LOG_EVERY) > 0) {
                loggedAt = pausedAt;
                LOG.warn(partition + "@" + offset + " of the group " + container.getGroupId() + " has waited for "
                        + elapsedSince(causeAt).toSeconds() + " s, and will be delivered again: " + detail);
            }
            MessageListenerContainer owner = ConsumerThread.current()
                    .<MessageListenerContainer>map(ConsumerThread::container)
                    .orElse(container);
            if (!owner.isPartitionPauseRequested(partition)) { // else whoever paused it resumes it
                owner.pausePartition(partition);
                CompletableFuture.delayedExecutor(
                                Math.max(pauseMs, atLeast.toMillis()), TimeUnit.MILLISECONDS, Runnable::run)
                        .execute(() -> owner.resumePartition(partition));
            }
            pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS);
        }

        /**
         * Returns true once the record is on the dead-letter topic. Otherwise the partition is paused, and the caller has
         * the record delivered again.
         */
        synchronized boolean deadLetterOrPause(DeadLetterPublisher.Reason reason, Duration timeout) {
            if (pendingDeadLetter == null) {
                pendingDeadLetter = deadLetters.publishInBackground(partition, offset, reason);
            }
            String topic = deadLetters.topicFor(partition);
            String detail = "the dead-letter topic " + topic + " has not taken it yet";
            try {
                pendingDeadLetter.get(timeout.toMillis(), TimeUnit.MILLISECONDS);
                byPartition.remove(partition, this);
                return true;
            } catch (ExecutionException e) {
                pendingDeadLetter = null; // the cause is logged, and the next delivery tries again
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
            } catch (TimeoutException e) {
                LOG.debug(detail);
            }
            pausePartitionWithBackoff(DEAD_LETTER, detail, Duration.ZERO);
            return false;
        }
    }
}
