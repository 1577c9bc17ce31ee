package io.github.onced.spring.kafka;

import static io.github.onced.spring.kafka.KafkaFixture.await;
import static io.github.onced.spring.kafka.KafkaFixture.awaitCommitted;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;

import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.onced.Onced;
import io.github.onced.spring.Once;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.FutureTask;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Deserializer;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.kafka.annotation.KafkaListener;

/**
 * A consumer is deployed again, and back, while messages arrive. Its class gains a field that the producer has sent all
 * along, and its database goes away. Each version reads the topic from its beginning, which is the worst of redeliveries.
 */
class DeployIT {
    private static final boolean LONG = "1".equals(System.getenv("ONCED_LONG"));
    private static final int ROUND = LONG ? 300 : 20;
    private static final Duration OUTAGE = LONG ? Duration.ofMinutes(1) : Duration.ZERO;
    private static final String KEY = "@kafkaCall.of(#record, #record.value().id())";

    private final String topic = KafkaFixture.createTopicWithDeadLetters(2);
    private final String group = KafkaFixture.uniqueName("group");
    private final String schema = group.replace('-', '_');
    private final JdbcTemplate outside =
            new JdbcTemplate(new DriverManagerDataSource(KafkaFixture.JDBC + "&currentSchema=" + schema));
    private int payments;
    private int records;

    DeployIT() throws Exception {}

    record Payment(String id, int cents) {}

    record PaymentWithCoupon(String id, String coupon, int cents) {}

    public static class Reader implements Deserializer<Object> {
        private final ObjectMapper json = new ObjectMapper().disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES);
        private Class<?> type;

        public Reader() {}

        @Override
        public void configure(Map<String, ?> config, boolean isKey) {
            type = config.get("dto").equals("Before") ? Payment.class : PaymentWithCoupon.class;
        }

        @Override
        public Object deserialize(String from, byte[] value) {
            try {
                return json.readValue(value, type);
            } catch (IOException e) {
                throw new UncheckedIOException(e);
            }
        }
    }

    @EnableAutoConfiguration
    static class Before {
        @Autowired
        JdbcTemplate database;

        @KafkaListener(topics = "${topic}")
        @Once(key = KEY, tx = true)
        public void book(ConsumerRecord<String, Payment> record) {
            database.update("INSERT INTO ledger VALUES (?)", record.value().id());
        }
    }

    @EnableAutoConfiguration
    static class After {
        @Autowired
        JdbcTemplate database;

        @KafkaListener(topics = "${topic}")
        @Once(key = KEY, tx = true)
        public void enter(ConsumerRecord<String, PaymentWithCoupon> record) {
            database.update("INSERT INTO ledger VALUES (?)", record.value().id());
        }
    }

    /** Starts a version with a group that has no offsets. */
    private ConfigurableApplicationContext deploy(Class<?> version, TcpProxy database) throws Exception {
        await("the group is empty", () -> !groupHasMembers());
        if (KafkaFixture.committedRecords(group) > 0) {
            KafkaFixture.ADMIN.deleteConsumerGroups(List.of(group)).all().get();
        }
        List<String> arguments = new ArrayList<>(KafkaFixture.bootArguments());
        arguments.removeIf(argument -> argument.startsWith("--spring.datasource.url"));
        arguments.addAll(List.of(
                "--topic=" + topic,
                "--spring.datasource.url=" + KafkaFixture.JDBC.replaceFirst(":\\d+/", ":" + database.port() + "/")
                        + "&currentSchema=" + schema,
                "--spring.datasource.hikari.connection-timeout=1000",
                "--spring.kafka.listener.concurrency=2",
                "--spring.kafka.listener.poll-timeout=200ms",
                "--spring.kafka.consumer.heartbeat-interval=300ms",
                "--spring.kafka.consumer.group-id=" + group,
                "--spring.kafka.consumer.value-deserializer=" + Reader.class.getName(),
                "--spring.kafka.consumer.properties.dto=" + version.getSimpleName()));
        return SpringApplication.run(version, arguments.toArray(String[]::new));
    }

    private boolean groupHasMembers() throws Exception {
        return KafkaFixture.committedRecords(group) > 0
                && !KafkaFixture.ADMIN
                        .describeConsumerGroups(List.of(group))
                        .all()
                        .get()
                        .get(group)
                        .members()
                        .isEmpty();
    }

    /** Sends new payments one by one. Every third has a coupon, and every fifth repeats one of the round before. */
    private Void produce() throws Exception {
        for (int i = 0; i < ROUND; i++) {
            if (payments % 5 == 0) {
                publish(Math.max(0, payments - ROUND), 100);
            }
            publish(payments++, 100);
        }
        return null;
    }

    private void publish(int id, int cents) throws Exception {
        String coupon = id % 3 == 0 ? ",\"coupon\":\"spring\"" : "";
        String json = "{\"id\":\"p-" + id + "\",\"cents\":" + cents + coupon + "}";
        KafkaFixture.send(List.of(new ProducerRecord<>(topic, id % 2, null, json.getBytes(UTF_8))));
        records++;
    }

    private FutureTask<Void> produceInBackground() {
        FutureTask<Void> task = new FutureTask<>(this::produce);
        new Thread(task).start();
        return task;
    }

    private int countRows() {
        return outside.queryForObject("SELECT count(*) FROM ledger", Integer.class);
    }

    @Test
    void everyMessageIsBookedOnce() throws Exception {
        outside.execute("CREATE SCHEMA " + schema + "; CREATE TABLE ledger (id text); CREATE TABLE onced_effects"
                + " (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())");

        try (TcpProxy database =
                new TcpProxy(URI.create(KafkaFixture.requireEnvironmentVariable("ONCED_TEST_POSTGRES")))) {
            database.open = true;
            FutureTask<Void> load;
            try (var before = deploy(Before.class, database)) {
                produce();
                awaitCommitted(group, records);
                load = produceInBackground();
                assertThat(before.isRunning()).isTrue();
            }

            try (var after = deploy(After.class, database)) {
                load.get();
                awaitCommitted(group, records);
                int booked = countRows();
                load = produceInBackground();
                await("it is booking", () -> countRows() > booked);
                simulateDatabaseOutage(database, load, after.getBean(Onced.class));
                awaitCommitted(group, records);
            }

            try (var back = deploy(Before.class, database)) {
                produce();
                awaitCommitted(group, records);
                assertThat(KafkaFixture.readAllRecords(topic + "-dlt")).isEmpty();
                publish(3, 999);
                awaitCommitted(group, records);
                assertThat(back.isRunning()).isTrue();
            }
        }

        assertThat(outside.queryForList("SELECT id FROM ledger", String.class))
                .hasSize(payments)
                .doesNotHaveDuplicates();
        assertThat(KafkaFixture.readAllRecords(topic + "-dlt"))
                .singleElement()
                .matches(letter -> KafkaFixture.valueText(letter).contains("999"));
    }

    private void simulateDatabaseOutage(TcpProxy database, FutureTask<Void> load, Onced client) throws Exception {
        long ends = System.nanoTime() + OUTAGE.toNanos();
        database.cutConnections();
        load.get();
        produce();
        await("deliveries have failed", () -> {
            Map<String, Long> counts = client.counts();
            return counts.get("not_started") + counts.get("uncertain") >= 3 && System.nanoTime() - ends > 0;
        });
        assertThat(countRows()).isLessThan(payments);
        database.open = true;
    }
}
