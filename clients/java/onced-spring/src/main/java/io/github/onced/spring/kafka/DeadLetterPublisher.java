package io.github.onced.spring.kafka;

import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.apache.kafka.clients.admin.AdminClientConfig;
import org.apache.kafka.clients.consumer.ConsumerConfig;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerConfig;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Headers;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.springframework.kafka.listener.AbstractMessageListenerContainer;

/**
 * Copies records of one container to their dead-letter topic. It reads each record's bytes from the broker again,
 * because the application may have no serializer for what its deserializer made, or the deserializer has failed.
 */
final class DeadLetterPublisher {
    static final String GROUP_HEADER = "onced-group";
    private static final Log LOG = LogFactory.getLog(OncedErrorHandling.class);
    private static final Duration TIMEOUT = Duration.ofSeconds(15);
    private static final int MAX_DETAIL_LENGTH = 1000;

    /** Why a record is a dead letter. The key is null if no call was made. */
    record Reason(String key, String cause, String detail) {}

    private final AbstractMessageListenerContainer<?, ?> container;
    private final String topicPattern;

    // One thread owns both clients, so that no consumer of the application waits for a broker here.
    private final ThreadPoolExecutor thread =
            new ThreadPoolExecutor(0, 1, 10, TimeUnit.SECONDS, new LinkedBlockingQueue<>(), task -> {
                Thread t = new Thread(task, "onced-dead-letters");
                t.setDaemon(true);
                return t;
            });
    private KafkaConsumer<byte[], byte[]> reader;
    private KafkaProducer<byte[], byte[]> writer;

    DeadLetterPublisher(AbstractMessageListenerContainer<?, ?> container, String topicPattern) {
        this.container = container;
        this.topicPattern = topicPattern;
    }

    String topicFor(TopicPartition source) {
        return topicFor(source.topic(), String.valueOf(container.getGroupId()));
    }

    String topicFor(String topic, String group) {
        return topicPattern.replace("{topic}", topic).replace("{group}", group);
    }

    /** The future succeeds once all in-sync replicas have the copy. */
    Future<?> publishInBackground(TopicPartition source, long offset, Reason reason) {
        return thread.submit(() -> {
            try {
                copyToDeadLetterTopic(source, offset, reason);
                return null;
            } catch (ExecutionException | RuntimeException e) {
                LOG.error(source + "@" + offset + " could not be copied to " + topicFor(source) + ": " + e);
                throw e;
            }
        });
    }

    /** Returns whether the broker still has both records, and their values have the same bytes. */
    boolean fetchAndCompareValues(RecordPosition one, RecordPosition other) {
        try {
            return thread.submit(() -> Arrays.equals(fetchValueAt(one), fetchValueAt(other)))
                    .get();
        } catch (ExecutionException e) {
            LOG.warn(one + " could not be compared with " + other + ", which has the same key: " + e.getCause());
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        return false;
    }

    private byte[] fetchValueAt(RecordPosition position) {
        ConsumerRecord<byte[], byte[]> record =
                fetchRecord(new TopicPartition(position.topic(), position.partition()), position.offset());
        if (record.timestamp() != position.timestamp()) {
            throw new IllegalStateException("the topic has another record there now");
        }
        return record.value();
    }

    /** Closes the clients after what is under way. The next dead letter opens them again. */
    void close() {
        thread.execute(() -> {
            if (writer != null) {
                writer.close();
                writer = null;
            }
            if (reader != null) {
                reader.close();
                reader = null;
            }
        });
    }

    private void copyToDeadLetterTopic(TopicPartition source, long offset, Reason reason)
            throws ExecutionException, InterruptedException {
        String topic = topicFor(source);
        Pattern subscribed = container.getContainerProperties().getTopicPattern();
        if (topic.equals(source.topic())
                || (subscribed != null && subscribed.matcher(topic).matches())) {
            throw new IllegalStateException("the listener would read its own dead letters for ever:"
                    + " change its topics, or onced.kafka.dead-letter-topic");
        }

        ConsumerRecord<byte[], byte[]> record = fetchRecord(source, offset);
        Headers headers = new RecordHeaders(record.headers().toArray());
        if (headers.lastHeader(RecordPosition.ORIGIN_HEADER) == null) {
            setHeader(
                    headers,
                    RecordPosition.ORIGIN_HEADER,
                    RecordPosition.originalOf(record).toString());
        }
        String detail = reason.detail();
        setHeader(headers, "onced-key", reason.key());
        setHeader(headers, "onced-cause", reason.cause());
        setHeader(headers, "onced-detail", detail.substring(0, Math.min(detail.length(), MAX_DETAIL_LENGTH)));
        setHeader(headers, GROUP_HEADER, container.getGroupId());

        if (writer == null) {
            writer = new KafkaProducer<>(
                    connectionConfig(Map.of(
                            ProducerConfig.ACKS_CONFIG,
                            "all",
                            ProducerConfig.MAX_BLOCK_MS_CONFIG,
                            TIMEOUT.toMillis(),
                            // What the source topic took compressed, or above the client's default limit, must fit.
                            ProducerConfig.COMPRESSION_TYPE_CONFIG,
                            "gzip",
                            ProducerConfig.MAX_REQUEST_SIZE_CONFIG,
                            Integer.MAX_VALUE,
                            ProducerConfig.BUFFER_MEMORY_CONFIG,
                            (long) Integer.MAX_VALUE)),
                    new ByteArraySerializer(),
                    new ByteArraySerializer());
        }

        writer.send(new ProducerRecord<>(topic, null, record.key(), record.value(), headers))
                .get();
        LOG.error(source + "@" + offset + " of the group " + container.getGroupId()
                + " needs an operator, and was copied to " + topic + ": " + reason.cause() + ": " + detail);
    }

    private ConsumerRecord<byte[], byte[]> fetchRecord(TopicPartition source, long offset) {
        if (reader == null) {
            reader = new KafkaConsumer<>(
                    connectionConfig(Map.of(
                            ConsumerConfig.AUTO_OFFSET_RESET_CONFIG,
                            "none",
                            ConsumerConfig.ALLOW_AUTO_CREATE_TOPICS_CONFIG,
                            false,
                            ConsumerConfig.FETCH_MAX_WAIT_MS_CONFIG,
                            10,
                            ConsumerConfig.MAX_PARTITION_FETCH_BYTES_CONFIG,
                            1)),
                    new ByteArrayDeserializer(),
                    new ByteArrayDeserializer());
        }
        reader.assign(List.of(source));
        reader.seek(source, offset);
        for (ConsumerRecord<byte[], byte[]> record : reader.poll(TIMEOUT)) {
            if (record.offset() == offset) {
                return record;
            }
        }
        throw new IllegalStateException("the broker did not return the record: it is down, or has deleted it");
    }

    private static void setHeader(Headers headers, String name, String value) {
        headers.remove(name);
        if (value != null) {
            headers.add(name, value.getBytes(StandardCharsets.UTF_8));
        }
    }

    /** Returns the brokers and credentials of the container's consumers, with these settings added. */
    private Map<String, Object> connectionConfig(Map<String, Object> added) {
        Map<String, Object> config = new HashMap<>(ListenerContainers.consumerConfig(container));
        config.keySet()
                .removeIf(name -> ConsumerConfig.configNames().contains(name)
                        && !AdminClientConfig.configNames().contains(name));
        config.remove(ConsumerConfig.CLIENT_ID_CONFIG);
        config.remove(ConsumerConfig.REQUEST_TIMEOUT_MS_CONFIG);
        config.putAll(added);
        return config;
    }
}
