/**
 * Spring Kafka listeners that handle each record once and lose none. {@link io.github.onced.spring.kafka.KafkaCall} makes
 * the key of a record, and {@link io.github.onced.spring.kafka.OncedErrorHandling} decides what follows an error.
 */
package io.github.onced.spring.kafka;
