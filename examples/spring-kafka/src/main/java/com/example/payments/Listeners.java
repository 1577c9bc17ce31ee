package com.example.payments;

import io.github.onced.Failed;
import io.github.onced.spring.Once;
import java.math.BigDecimal;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.stereotype.Component;

/** A record's key is the id of a payment, and its value the amount. */
@Component
class Listeners {
    private final JdbcTemplate database;

    Listeners(JdbcTemplate database) {
        this.database = database;
    }

    /** The effect is a row, so a redelivery settles any crash. */
    @KafkaListener(topics = "payments", groupId = "ledger")
    @Once(key = "@kafkaCall.of(#record, #record.key())", tx = true)
    public void book(ConsumerRecord<String, String> record) {
        BigDecimal amount = amountOf(record);
        database.update("INSERT INTO ledger VALUES (?, ?)", record.key(), amount);
        Long rows = database.queryForObject("SELECT count(*) FROM ledger", Long.class);
        System.out.printf("ledger: booked %s, %s EUR; the ledger has %d rows%n", record.key(), amount, rows);
    }

    /** The effect cannot be rolled back, so a crash in here makes the record a dead letter. */
    @KafkaListener(topics = "payments", groupId = "receipts")
    @Once(key = "@kafkaCall.of(#record, #record.key())")
    public void sendReceipt(ConsumerRecord<String, String> record) {
        System.out.printf("receipts: sent one for %s, %s EUR%n", record.key(), amountOf(record));
    }

    @KafkaListener(topics = "payments-dlt", groupId = "operator")
    public void show(
            ConsumerRecord<String, String> letter,
            @Header("onced-group") String group,
            @Header("onced-cause") String cause) {
        System.out.printf("operator: %s of the group %s: %s%n", letter.key(), group, cause);
    }

    private static BigDecimal amountOf(ConsumerRecord<String, String> record) {
        try {
            return new BigDecimal(record.value());
        } catch (NumberFormatException e) {
            throw new Failed("not_an_amount", e);
        }
    }
}
