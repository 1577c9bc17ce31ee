package io.github.onced.spring.kafka;

import static io.github.onced.spring.kafka.KafkaFixture.awaitCommitted;
import static io.github.onced.spring.kafka.KafkaFixture.header;
import static io.github.onced.spring.kafka.KafkaFixture.send;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;
import static org.junit.jupiter.params.provider.Arguments.arguments;

import io.github.onced.Call;
import io.github.onced.Failed;
import io.github.onced.Onced;
import io.github.onced.spring.Once;
import java.net.ConnectException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Deserializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.kafka.annotation.KafkaHandler;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.listener.KafkaListenerErrorHandler;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.support.Acknowledgment;
import org.springframework.scheduling.annotation.Async;

/** Annotated listeners in Spring Boot applications. */
class ListenersIT {
    private static final String KEY = "@kafkaCall.of(#record, #record.key())";
    private static final List<String> EFFECTS = new CopyOnWriteArrayList<>();

    private final String topic = KafkaFixture.createTopicWithDeadLetters(1);
    private final String group = KafkaFixture.uniqueName("group");

    ListenersIT() throws Exception {
        EFFECTS.clear();
    }

    @EnableAutoConfiguration
    static class Application {
        @Bean
        KafkaListenerErrorHandler swallow() {
            return (message, error) -> null;
        }
    }

    private ConfigurableApplicationContext startApp(Class<?> listener, String... more) {
        List<String> arguments = new ArrayList<>(KafkaFixture.bootArguments());
        arguments.addAll(List.of("--topic=" + topic, "--spring.kafka.consumer.group-id=" + group));
        arguments.addAll(List.of(more));
        arguments.add("--logging.level.org.springframework.boot=off"); // the refusals that are expected
        return SpringApplication.run(new Class<?>[] {Application.class, listener}, arguments.toArray(String[]::new));
    }

    static class Good {
        @KafkaListener(topics = "${topic}")
        @Once(key = KEY)
        public void on(ConsumerRecord<String, String> record) {
            EFFECTS.add(record.value());
            if (record.value().equals("bad")) {
                throw new Failed("declined");
            }
        }
    }

    @Test
    void anAnnotatedListenerNeedsNoSetup() throws Exception {
        KafkaFixture.createTopic(group + ".dead", 1, Map.of());
        send(topic, 0, "a", "bad", "a", "bad", "b");
        try (var application = startApp(Good.class, "--onced.kafka.dead-letter-topic={group}.dead")) {
            awaitCommitted(group, 5);
            assertThat(EFFECTS).containsExactly("a", "bad", "b");
            assertThat(KafkaFixture.readAllRecords(group + ".dead"))
                    .extracting(letter -> header(letter, "onced-key"))
                    .hasSize(2)
                    .containsOnly("kafka:" + group + ":" + topic + ":bad");

            var later = application
                    .getBean(ConcurrentKafkaListenerContainerFactory.class)
                    .createContainer(topic);
            later.getContainerProperties().setGroupId(group + "-later");
            later.setupMessageListener((MessageListener<?, ?>)
                    record -> EFFECTS.add(KafkaCall.of(record, "id").storedKey()));
            later.start();
            KafkaFixture.await("a container made later has run", () -> EFFECTS.size() == 8 || !later.isRunning());
            later.stop();
            assertThat(EFFECTS).contains("kafka:" + group + "-later:" + topic + ":id");
        }
    }

    record Captured(String id) {}

    record Refunded(String id) {}

    /** Reads "capture" and "refund" as events with the same fields. */
    public static class Events implements Deserializer<Object> {
        public Events() {}

        @Override
        public Object deserialize(String from, byte[] value) {
            return value[0] == 'c' ? new Captured("p-1") : new Refunded("p-1");
        }
    }

    @KafkaListener(topics = "${topic}", groupId = "${topic}-handlers")
    static class TwoHandlers {
        @KafkaHandler
        @Once(key = "@kafkaCall.of(#record, #event.id())")
        public void book(Captured event, ConsumerRecord<?, ?> record) {
            EFFECTS.add("booked");
        }

        @KafkaHandler
        @Once(key = "@kafkaCall.of(#record, #event.id())")
        public void reverse(Refunded event, ConsumerRecord<?, ?> record) {
            EFFECTS.add("reversed");
        }
    }

    @Import(TwoHandlers.class)
    static class AnyEvent {
        @Autowired
        Onced onced;

        @KafkaListener(topics = "${topic}", groupId = "${topic}-any")
        public void on(ConsumerRecord<String, Object> record) {
            onced.once(KafkaCall.of(record, "p-1"), Boolean.class, attempt -> EFFECTS.add("" + record.value()));
        }
    }

    @Test
    void anEventOfAnotherClassIsNoDuplicate() throws Exception {
        send(topic, 0, "capture", "capture", "refund");
        try (var application =
                startApp(AnyEvent.class, "--spring.kafka.consumer.value-deserializer=" + Events.class.getName())) {
            awaitCommitted(topic + "-handlers", 3);
            awaitCommitted(topic + "-any", 3);
            assertThat(application.isRunning()).isTrue();
        }
        assertThat(EFFECTS).containsExactlyInAnyOrder("booked", "Captured[id=p-1]");
        assertThat(deadLetters()).containsExactly("refund idempotency_key_conflict", "refund idempotency_key_conflict");
    }

    private List<String> deadLetters() {
        return KafkaFixture.readAllRecords(topic + "-dlt").stream()
                .map(letter -> KafkaFixture.valueText(letter) + " " + header(letter, "onced-cause"))
                .toList();
    }

    static class Tickets {
        @KafkaListener(topics = "${topic}", groupId = "${topic}-ledger")
        @Once(key = KEY, failedFor = NumberFormatException.class)
        public void book(ConsumerRecord<String, String> record) {
            Integer.parseInt(record.value());
        }

        @KafkaListener(topics = "${topic}", groupId = "${topic}-bank")
        @Once(key = KEY, notStartedFor = ConnectException.class)
        public void pay(ConsumerRecord<String, String> record) throws ConnectException {
            throw new ConnectException();
        }

        @KafkaListener(topics = "${topic}-dlt")
        @Once(key = "@kafkaCall.of(#letter)")
        public void ticket(ConsumerRecord<String, String> letter) {
            EFFECTS.add(header(letter, "onced-cause"));
        }
    }

    @Test
    void ownExceptionsAreVerdictsAndEachGroupsLetterIsReadOnce() throws Exception {
        send(topic, 0, "twelve");
        try (var application = startApp(Tickets.class, "--onced.kafka.retry-not-started-for=0s")) {
            awaitCommitted(group, 2);
            assertThat(EFFECTS).containsExactlyInAnyOrder("failed", "not_started");

            var letters = KafkaFixture.readAllRecords(topic + "-dlt");
            for (var letter : letters) { // a crash can leave two copies
                send(List.of(new ProducerRecord<>(letter.topic(), 0, letter.key(), letter.value(), letter.headers())));
            }
            awaitCommitted(group, 4);
            assertThat(EFFECTS).hasSize(2);
            String released = "kafka-at:" + group + ":" + header(letters.get(0), "onced-origin");
            assertThat(application.getBean(Onced.class).get(released)).isPresent();
        }
    }

    interface Books {
        void enter(ConsumerRecord<String, String> record);
    }

    static class GuardedBooks implements Books {
        @Override
        @Once(key = KEY)
        public void enter(ConsumerRecord<String, String> record) {}
    }

    /** Both fail before any guarded call. Spring tries a ClassCastException only once. */
    @Import(GuardedBooks.class)
    static class Mixed {
        @Autowired
        Books books;

        @KafkaListener(topics = "${topic}", groupId = "${topic}-old")
        public void unguarded(String value) {
            throw value.equals("a") ? new ClassCastException() : new Failed("declined");
        }

        @KafkaListener(topics = "${topic}", groupId = "${topic}-new")
        public void guarded(ConsumerRecord<String, String> record) {
            if (record.value().equals("a")) {
                throw new ClassCastException();
            }
            books.enter(record);
        }
    }

    @Test
    void otherErrorsStaySpringsUnlessTheListenerIsGuarded() throws Exception {
        send(topic, 0, "a", "b");
        try (var application = startApp(Mixed.class)) {
            awaitCommitted(topic + "-old", 2);
            awaitCommitted(topic + "-new", 2);
            assertThat(application.isRunning()).isTrue();
        }
        assertThat(KafkaFixture.readAllRecords(topic + "-dlt"))
                .extracting(letter -> KafkaFixture.valueText(letter) + " " + header(letter, "onced-group"))
                .containsExactlyInAnyOrder("a " + topic + "-new", "b " + topic + "-old");
    }

    static class FutureWithItsOwnKey {
        @Autowired
        Onced onced;

        @KafkaListener(topics = "${topic}")
        public CompletableFuture<Void> on(ConsumerRecord<String, String> record) {
            return onced.onceAsync(Call.key(record.topic(), record.key()), Void.class, attempt -> {
                throw new Failed("declined");
            });
        }
    }

    @Test
    void theFailureOfAReturnedFutureIsADeadLetter() throws Exception {
        send(topic, 0, "a", "b");
        try (var application = startApp(FutureWithItsOwnKey.class, "--spring.kafka.listener.poll-timeout=200ms")) {
            KafkaFixture.await(
                    "both are dead letters",
                    () -> KafkaFixture.readAllRecords(topic + "-dlt").size() >= 2);
            assertThat(KafkaFixture.readAllRecords(topic + "-dlt"))
                    .extracting(KafkaFixture::valueText)
                    .containsOnly("a", "b");
            assertThat(application.isRunning()).isTrue();
        }
    }

    static class NoGroupInKey {
        @KafkaListener(topics = "${topic}")
        @Once(key = "#id")
        public void on(String id) {}
    }

    @KafkaListener(topics = "${topic}")
    static class Handlers {
        @KafkaHandler
        @Once(key = "#id")
        public void on(String id) {}
    }

    static class Future {
        @KafkaListener(topics = "${topic}")
        @Once(key = KEY)
        public CompletableFuture<String> on(ConsumerRecord<String, String> record) {
            return new CompletableFuture<>();
        }
    }

    static class Retryable {
        @RetryableTopic(attempts = "2")
        @KafkaListener(topics = "${topic}")
        @Once(key = KEY)
        public void on(ConsumerRecord<String, String> record) {}
    }

    static class Acknowledging {
        @KafkaListener(topics = "${topic}")
        @Once(key = KEY)
        public void on(ConsumerRecord<String, String> record, Acknowledgment ack) {}
    }

    static class Swallowing {
        @KafkaListener(topics = "${topic}", errorHandler = "swallow")
        @Once(key = KEY)
        public void on(ConsumerRecord<String, String> record) {}
    }

    static class Elsewhere {
        @Async
        @KafkaListener(topics = "${topic}")
        @Once(key = KEY)
        public void on(ConsumerRecord<String, String> record) {}
    }

    static Stream<Arguments> unsafeListenerCases() {
        String none = "--nothing";
        return Stream.of(
                arguments(Good.class, "--spring.kafka.listener.type=batch", "it is a batch listener"),
                arguments(Good.class, "--spring.kafka.consumer.enable-auto-commit=true", "enable.auto.commit off"),
                arguments(Good.class, "--spring.kafka.listener.async-acks=true", "async-acks off"),
                arguments(Good.class, "--spring.kafka.producer.transaction-id-prefix=t", "a transaction manager"),
                arguments(Good.class, "--onced.kafka.dead-letter-topik=dead", "dead-letter-topik"),
                arguments(NoGroupInKey.class, none, "its key lacks the consumer group"),
                arguments(Handlers.class, none, "its key lacks the consumer group"),
                arguments(Future.class, none, "it returns a future"),
                arguments(Retryable.class, none, "remove @RetryableTopic"),
                arguments(Acknowledging.class, none, "let the container acknowledge"),
                arguments(Swallowing.class, none, "its errorHandler"),
                arguments(Elsewhere.class, none, "@Async"));
    }

    @ParameterizedTest
    @MethodSource("unsafeListenerCases")
    void anUnsafeListenerStopsTheStart(Class<?> listener, String argument, String why) {
        assertThatThrownBy(() -> startApp(listener, argument).close()).hasStackTraceContaining(why);
    }
}
