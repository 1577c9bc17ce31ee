package io.github.onced.spring.kafka;

import io.github.onced.Call;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.apache.kafka.clients.consumer.ConsumerRecord;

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
    KafkaCall() {}

    /**
     * Returns the call for a record that has no id. It is known by its partition, offset and timestamp, so a message
     * that the producer sent twice is handled twice.
     */
    public static Call of(ConsumerRecord<?, ?> record) {
        ConsumerThread thread = ConsumerThread.forGuardedCall();
        Origin origin = Origin.of(record);
        // The timestamp tells the records of a recreated topic from those that had their offsets before.
        return thread.remember(
                record,
                Call.key(
                                "kafka-at",
                                thread.group(),
                                origin.topic(),
                                origin.partition(),
                                origin.offset(),
                                origin.timestamp())
                        .request(record.value()));
    }

    /**
     * Returns the call for a message with an id that the producer gave it. The id may have several parts.
     *
     * @throws IllegalArgumentException if a part is null or empty
     */
    public static Call of(ConsumerRecord<?, ?> record, Object id, Object... more) {
        ConsumerThread thread = ConsumerThread.forGuardedCall();
        List<Object> parts = new ArrayList<>(
                Arrays.asList("kafka", thread.group(), Origin.of(record).topic(), id));
        parts.addAll(Arrays.asList(more));
        return thread.remember(record, Call.key(parts.toArray()).request(record.value()));
    }
}
