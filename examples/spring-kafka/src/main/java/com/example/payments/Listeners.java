package com.example.payments;

import io.github.onced.spring.Once;
import java.math.BigDecimal;
import java.net.ConnectException;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.stereotype.Component;

/** A record's key is the id of a payment, and its value the amount. */
@Component
class Listeners {
    private final JdbcTemplate database;
    private final AtomicBoolean mailServerIsUp = new AtomicBoolean();

    Listeners(JdbcTemplate database) {
        this.database = database;
    }

    /** The effect is a row, so a redelivery settles any crash. */
    @KafkaListener(topics = "payments", groupId = "ledger")
    @Once(key = "@kafkaCall.of(#record, #record.key())", tx = true, failedFor = NumberFormatException.class)
    public void book(ConsumerRecord<String, String> record) {
        BigDecimal amount = new BigDecimal(record.value());
        database.update("INSERT INTO ledger VALUES (?, ?)", record.key(), amount);
        Long rows = database.queryForObject("SELECT count(*) FROM ledger", Long.class);
        System.out.printf("ledger: booked %s, %s EUR; the ledger has %d rows%n", record.key(), amount, rows);
    }

    /** The effect cannot be rolled back, so a crash in here makes the record a dead letter. */
    @KafkaListener(topics = "payments", groupId = "receipts")
    @Once(
            key = "@kafkaCall.of(#record, #record.key())",
            failedFor = NumberFormatException.class,
            notStartedFor = ConnectException.class)
    public void sendReceipt(ConsumerRecord<String, String> record) throws ConnectException {
        BigDecimal amount = new BigDecimal(record.value());
        connectToMailServer();
        System.out.printf("receipts: sent one for %s, %s EUR%n", record.key(), amount);
    }

    @KafkaListener(topics = "payments-dlt", groupId = "operator")
    public void show(
            ConsumerRecord<String, String> letter,
            @Header("onced-group") String group,
            @Header("onced-cause") String cause) {
        System.out.printf("operator: %s of the group %s: %s%n", letter.key(), group, cause);
    }

    /** Stands in for a server that refuses the first connection. */
    private void connectToMailServer() throws ConnectException {
        if (!mailServerIsUp.getAndSet(true)) {
            System.out.println("receipts: the mail server is down");
            throw new ConnectException("Connection refused");
        }
    }
}
