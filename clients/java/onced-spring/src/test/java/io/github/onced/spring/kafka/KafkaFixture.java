package io.github.onced.spring.kafka;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.header.Header;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The broker, the database and the cluster that scripts/check/spring-kafka.sh has started. */
final class KafkaFixture {
    static final String BROKER = requireEnvironmentVariable("ONCED_TEST_KAFKA");
    static final String ENDPOINTS = requireEnvironmentVariable("ONCED_ENDPOINTS");
    private static final URI POSTGRES = URI.create(requireEnvironmentVariable("ONCED_TEST_POSTGRES"));
    static final String JDBC = "jdbc:postgresql://" + POSTGRES.getHost() + ":" + POSTGRES.getPort() + POSTGRES.getPath()
            + "?user=" + POSTGRES.getUserInfo();
    static final Admin ADMIN = Admin.create(Map.of("bootstrap.servers", BROKER));
    private static final KafkaProducer<byte[], byte[]> PRODUCER = new KafkaProducer<>(
            Map.of("bootstrap.servers", BROKER, "max.request.size", 8 << 20),
            new ByteArraySerializer(),
            new ByteArraySerializer());

    private KafkaFixture() {}

    static String requireEnvironmentVariable(String name) {
        return Objects.requireNonNull(System.getenv(name), name + " is not set: run scripts/check/spring-kafka.sh");
    }

    /** Returns the arguments of a Spring Boot application that uses these parts. */
    static List<String> bootArguments() {
        return List.of(
                "--onced.endpoints=" + ENDPOINTS,
                "--spring.kafka.bootstrap-servers=" + BROKER,
                "--spring.kafka.consumer.auto-offset-reset=earliest",
                "--spring.datasource.url=" + JDBC,
                "--spring.main.banner-mode=off",
                "--logging.level.root=warn",
                "--spring.data.jpa.repositories.enabled=false",
                "--spring.autoconfigure.exclude="
                        + "org.springframework.boot.autoconfigure.orm.jpa.HibernateJpaAutoConfiguration,"
                        + "org.springframework.boot.hibernate.autoconfigure.HibernateJpaAutoConfiguration");
    }

    static String uniqueName(String prefix) {
        return prefix + "-" + UUID.randomUUID().toString().substring(0, 8);
    }

    /** Creates a topic, and its dead-letter topic. */
    static String createTopicWithDeadLetters(int partitions) throws Exception {
        String name = uniqueName("topic");
        createTopic(name, partitions, Map.of());
        createTopic(name + "-dlt", 1, Map.of());
        return name;
    }

    static void createTopic(String topic, int partitions, Map<String, String> config) throws Exception {
        ADMIN.createTopics(List.of(new NewTopic(topic, partitions, (short) 1).configs(config)))
                .all()
                .get();
    }

    static void send(String topic, int partition, String... ids) throws Exception {
        List<ProducerRecord<byte[], byte[]>> records = new ArrayList<>();
        for (String id : ids) {
            records.add(new ProducerRecord<>(topic, partition, id.getBytes(UTF_8), id.getBytes(UTF_8)));
        }
        send(records);
    }

    static void send(List<ProducerRecord<byte[], byte[]>> records) throws Exception {
        for (var sent : records.stream().map(PRODUCER::send).toList()) {
            sent.get();
        }
    }

    /** Returns how many records of all its partitions the group has committed. */
    static long committedRecords(String group) throws Exception {
        return ADMIN.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get().values().stream()
                .mapToLong(offset -> offset == null ? 0 : offset.offset())
                .sum();
    }

    static void awaitCommitted(String group, long records) throws Exception {
        await(group + " has committed " + records + " records", () -> committedRecords(group) == records);
    }

    /** Returns all that a topic with one partition has now. */
    static List<ConsumerRecord<byte[], byte[]>> readAllRecords(String topic) {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", BROKER, "fetch.max.wait.ms", 10));
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            TopicPartition partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            long end = consumer.endOffsets(List.of(partition)).get(partition);
            List<ConsumerRecord<byte[], byte[]>> records = new ArrayList<>();
            while (consumer.position(partition) < end) {
                consumer.poll(Duration.ofSeconds(1)).forEach(records::add);
            }
            return records;
        }
    }

    static String header(ConsumerRecord<?, ?> record, String name) {
        Header header = record.headers().lastHeader(name);
        return header == null ? null : new String(header.value(), UTF_8);
    }

    static String valueText(ConsumerRecord<byte[], byte[]> record) {
        return new String(record.value(), UTF_8);
    }

    static void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + Duration.ofMinutes(5).toNanos();
        while (!condition.call()) {
            assertThat(System.nanoTime() - deadline).as("waiting until " + what).isNegative();
            Thread.sleep(100);
        }
    }
}
