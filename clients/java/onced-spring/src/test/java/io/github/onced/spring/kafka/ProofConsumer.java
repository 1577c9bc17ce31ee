package io.github.onced.spring.kafka;

import io.github.onced.Attempt;
import io.github.onced.Onced;
import io.github.onced.Tx;
import io.github.onced.spring.Once;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.time.Duration;
import java.util.concurrent.CountDownLatch;
import javax.sql.DataSource;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.support.KafkaUtils;

/**
 * The process that ProofIT kills. It has two groups with tx and two with a plain effect. After the line "freeze" on its
 * input, work stands still between its write and its commit, until the line "thaw". It ends with its input.
 */
@EnableAutoConfiguration
class ProofConsumer {
    private static final Duration LEASE = Duration.ofSeconds(10);
    private static volatile CountDownLatch frozen = new CountDownLatch(0);

    private final Onced onced;
    private final DataSource database;
    private final Tx tx;

    ProofConsumer(Onced onced, DataSource database) {
        this.onced = onced;
        this.database = database;
        tx = Tx.of(onced, database);
    }

    public static void main(String[] arguments) throws Exception {
        SpringApplication.run(ProofConsumer.class, arguments);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            frozen.countDown();
            frozen = new CountDownLatch(line.equals("freeze") ? 1 : 0);
            System.out.println("obeyed " + line);
        }
        Runtime.getRuntime().halt(1);
    }

    @KafkaListener(topics = "${topic}", groupId = "${topic}-tx-a")
    @Once(key = "@kafkaCall.of(#record, #record.key())", lease = "10s", tx = true)
    public void txById(ConsumerRecord<String, String> record) throws Exception {
        insertRow(DataSourceUtils.getConnection(database), record, "tx");
    }

    @KafkaListener(topics = "${topic}", groupId = "${topic}-tx-b")
    public void txByPosition(ConsumerRecord<String, String> record) {
        tx.once(KafkaCall.of(record).lease(LEASE), Boolean.class, connection -> insertRow(connection, record, "tx"));
    }

    @KafkaListener(topics = "${topic}", groupId = "${topic}-plain-a")
    @Once(key = "@kafkaCall.of(#record, #record.key())", lease = "10s")
    public void plainById(ConsumerRecord<String, String> record) throws Exception {
        insertWithAutocommit(record);
    }

    @KafkaListener(topics = "${topic}", groupId = "${topic}-plain-b")
    public void plainByPosition(ConsumerRecord<String, String> record) {
        onced.once(KafkaCall.of(record).lease(LEASE), Boolean.class, attempt -> insertWithAutocommit(record));
    }

    private boolean insertWithAutocommit(ConsumerRecord<String, String> record) throws Exception {
        try (Connection connection = database.getConnection()) {
            return insertRow(connection, record, "plain");
        }
    }

    private static boolean insertRow(Connection connection, ConsumerRecord<String, String> record, String kind)
            throws Exception {
        try (PreparedStatement insert = connection.prepareStatement("INSERT INTO handled VALUES (?, ?, ?)")) {
            insert.setString(1, KafkaUtils.getConsumerGroupId());
            insert.setString(2, record.value());
            insert.setInt(3, Attempt.current().redrives());
            insert.execute();
        }
        CountDownLatch latch = frozen;
        if (latch.getCount() > 0) {
            System.out.println("frozen " + kind);
            latch.await();
        }
        return true;
    }
}
