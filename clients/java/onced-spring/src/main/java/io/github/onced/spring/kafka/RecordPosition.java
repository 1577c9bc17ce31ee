package io.github.onced.spring.kafka;

import java.nio.charset.StandardCharsets;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.common.header.Header;

/** Where a message was first published. A dead letter carries this along, so it keeps its key when it is sent again. */
record RecordPosition(String topic, int partition, long offset, long timestamp) {
    static final String ORIGIN_HEADER = "onced-origin";
    private static final Pattern FORMAT = Pattern.compile("([\\w.-]{1,249}):(\\d{1,9}):(\\d{1,18}):(-1|\\d{1,18})");

    static RecordPosition originalOf(ConsumerRecord<?, ?> record) {
        Header header = record.headers().lastHeader(ORIGIN_HEADER);
        if (header == null) {
            return currentOf(record);
        }
        return parse(header.value() == null ? "" : new String(header.value(), StandardCharsets.UTF_8))
                .orElseThrow(() -> new IllegalArgumentException(
                        "the header " + ORIGIN_HEADER + " must be TOPIC:PARTITION:OFFSET:TIMESTAMP"));
    }

    /** Returns where this very record is, whatever its headers say. */
    static RecordPosition currentOf(ConsumerRecord<?, ?> record) {
        return new RecordPosition(record.topic(), record.partition(), record.offset(), record.timestamp());
    }

    static Optional<RecordPosition> parse(String text) {
        Matcher m = FORMAT.matcher(text);
        if (!m.matches()) {
            return Optional.empty();
        }
        return Optional.of(new RecordPosition(
                m.group(1), Integer.parseInt(m.group(2)), Long.parseLong(m.group(3)), Long.parseLong(m.group(4))));
    }

    @Override
    public String toString() {
        return topic + ":" + partition + ":" + offset + ":" + timestamp;
    }
}
