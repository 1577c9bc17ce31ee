package io.github.onced.spring.kafka;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.github.onced.Call;
import io.github.onced.Integration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.header.Header;

/**
 * Makes the call for a record. Its key has the listener's consumer group and the topic, so each group handles the record
 * once. Its request is the record's value. Call it in the listener's own thread. A second guarded call
 * with the same key in one delivery is refused.
 *
 * <pre>{@code
 * onced.once(KafkaCall.of(record, payment.id()), Receipt.class, attempt -> bank.pay(payment));
 *
 * @Once(key = "@kafkaCall.of(#record, #record.key())")
 * }</pre>
 */
public final class KafkaCall {
    private static final String SOURCE_PREFIX = "kafka:";

    KafkaCall() {}

    /**
     * Returns the call for a record that has no id. It is known by its partition, offset and timestamp, so a message
     * that the producer sent twice is handled twice.
     */
    public static Call of(ConsumerRecord<?, ?> record) {
        ConsumerThread thread = ConsumerThread.requireCurrent();
        RecordPosition origin = RecordPosition.originalOf(record);
        // The timestamp tells the records of a recreated topic from those that had their offsets before.
        List<Object> parts = List.of(
                "kafka-at", thread.group(), origin.topic(), origin.partition(), origin.offset(), origin.timestamp());
        // A dead letter that is published again has the same key, but somebody may have edited its value.
        boolean original = record.headers().lastHeader(RecordPosition.ORIGIN_HEADER) == null;
        return thread.bindCallToRecordDelivery(record, buildCall(thread, record, parts, original));
    }

    /**
     * Returns the call for a message with an id that the producer gave it. The id may have several parts.
     *
     * @throws IllegalArgumentException if a part is null or empty
     */
    public static Call of(ConsumerRecord<?, ?> record, Object id, Object... more) {
        ConsumerThread thread = ConsumerThread.requireCurrent();
        List<Object> parts = new ArrayList<>(Arrays.asList(
                "kafka", thread.group(), RecordPosition.originalOf(record).topic(), id));
        parts.addAll(Arrays.asList(more));
        return thread.bindCallToRecordDelivery(
                record, thread.addValueClassToCall(record.value(), buildCall(thread, record, parts, false)));
    }

    private static Call buildCall(
            ConsumerThread thread, ConsumerRecord<?, ?> record, List<Object> parts, boolean inKey) {
        RecordPosition position = RecordPosition.currentOf(record);
        DeadLetterPublisher deadLetters = thread.deadLetterPublisher();
        Call call = Integration.source(
                Call.key(parts.toArray()).request(record.value()),
                SOURCE_PREFIX + position,
                inKey,
                earlier -> hasSameBytesAsSourceRecord(position, earlier, deadLetters));
        String topic = RecordPosition.originalOf(record).topic();
        Header header = record.headers().lastHeader(DeadLetterPublisher.GROUP_HEADER);
        String failedGroup = header == null || header.value() == null ? null : new String(header.value(), UTF_8);
        if (failedGroup == null || failedGroup.equals(thread.group()) || topic.equals(record.topic())) {
            return call;
        }
        // The dead letters of all groups have one key. The first keeps it, because an older reader may have used it.
        Call own = record.topic().equals(deadLetters.topicFor(topic, failedGroup))
                ? Call.key("kafka-letter", failedGroup, call.storedKey())
                : null;
        return Integration.copy(call, failedGroup, own);
    }

    /** A message that was sent twice has the same bytes, even if the listener reads more of them by now. */
    private static boolean hasSameBytesAsSourceRecord(
            RecordPosition position, String source, DeadLetterPublisher broker) {
        return source.startsWith(SOURCE_PREFIX)
                && RecordPosition.parse(source.substring(SOURCE_PREFIX.length()))
                        .filter(earlier -> earlier.topic().equals(position.topic()))
                        .filter(earlier -> broker.fetchAndCompareValues(earlier, position))
                        .isPresent();
    }
}
