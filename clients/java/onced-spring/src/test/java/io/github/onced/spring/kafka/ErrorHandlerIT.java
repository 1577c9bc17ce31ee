package io.github.onced.spring.kafka;

import static io.github.onced.spring.kafka.KafkaFixture.await;
import static io.github.onced.spring.kafka.KafkaFixture.awaitCommitted;
import static io.github.onced.spring.kafka.KafkaFixture.committedRecords;
import static io.github.onced.spring.kafka.KafkaFixture.header;
import static io.github.onced.spring.kafka.KafkaFixture.send;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.github.onced.Call;
import io.github.onced.Failed;
import io.github.onced.NotStarted;
import io.github.onced.Onced;
import java.io.IOException;
import java.net.URI;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.regex.Pattern;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.IntegerDeserializer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.parallel.Execution;
import org.junit.jupiter.api.parallel.ExecutionMode;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.listener.BatchMessageListener;
import org.springframework.kafka.listener.ConcurrentMessageListenerContainer;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.DefaultAfterRollbackProcessor;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.support.serializer.ErrorHandlingDeserializer;
import org.springframework.kafka.transaction.KafkaTransactionManager;
import org.springframework.util.backoff.FixedBackOff;

/** The error handler in real containers, with a real broker and a real cluster. */
@Execution(ExecutionMode.CONCURRENT)
class ErrorHandlerIT {
    private static final Onced ONCED =
            Onced.builder().endpoints(KafkaFixture.ENDPOINTS).build();

    private final String topic = KafkaFixture.createTopicWithDeadLetters(2);
    private final String group = KafkaFixture.uniqueName("group");
    private final Map<String, Object> config = new HashMap<>(Map.of(
            "bootstrap.servers",
            KafkaFixture.BROKER,
            "auto.offset.reset",
            "earliest",
            "heartbeat.interval.ms",
            500,
            "fetch.max.wait.ms",
            100,
            "key.deserializer",
            StringDeserializer.class,
            "value.deserializer",
            StringDeserializer.class));
    private final List<Object> deliveries = new CopyOnWriteArrayList<>();
    private final List<Object> effects = new CopyOnWriteArrayList<>();
    private final List<ConcurrentMessageListenerContainer<String, Object>> containers = new ArrayList<>();
    private OncedErrorHandling handling = new OncedErrorHandling(null, null);

    ErrorHandlerIT() throws Exception {}

    @AfterEach
    void stop() {
        containers.forEach(ConcurrentMessageListenerContainer::stop);
    }

    @AfterAll
    static void close() {
        ONCED.close();
    }

    private ConcurrentMessageListenerContainer<String, Object> newContainer(
            Consumer<ConsumerRecord<String, Object>> listener) {
        return newContainer(new ContainerProperties(topic), listener);
    }

    private ConcurrentMessageListenerContainer<String, Object> newContainer(
            ContainerProperties properties, Consumer<ConsumerRecord<String, Object>> listener) {
        properties.setGroupId(group);
        properties.setPollTimeout(200);
        properties.setMessageListener((MessageListener<String, Object>) record -> {
            deliveries.add(record.value());
            listener.accept(record);
        });
        var container = new ConcurrentMessageListenerContainer<String, Object>(
                new DefaultKafkaConsumerFactory<>(config), properties);
        containers.add(container);
        return container;
    }

    private ConcurrentMessageListenerContainer<String, Object> installHandlerAndStart(
            ConcurrentMessageListenerContainer<String, Object> container) {
        handling.install(container);
        container.start();
        return container;
    }

    private void handleOnce(ConsumerRecord<String, Object> record) {
        ONCED.once(KafkaCall.of(record, record.key()), Boolean.class, attempt -> effects.add(record.value()));
    }

    private Call callOf(String id) {
        return Call.key("kafka", group, topic, id).request(id);
    }

    /** Keeps the key in flight until the returned future completes. */
    private CompletableFuture<Boolean> keepKeyInFlight(String id) {
        CompletableFuture<Boolean> claimed = new CompletableFuture<>();
        CompletableFuture<Boolean> outcome = new CompletableFuture<>();
        ONCED.onceAsync(callOf(id), Boolean.class, attempt -> {
                    claimed.complete(true);
                    return outcome;
                })
                .exceptionally(claimed::completeExceptionally);
        claimed.join();
        return outcome;
    }

    private long countDeliveries(String id) {
        return deliveries.stream().filter(id::equals).count();
    }

    private List<String> deadLetters() {
        return KafkaFixture.readAllRecords(topic + "-dlt").stream()
                .map(letter -> KafkaFixture.valueText(letter) + " " + header(letter, "onced-cause"))
                .toList();
    }

    @Test
    void waitsLongerThanThePollIntervalAndStaysInItsGroup() throws Exception {
        config.put("max.poll.interval.ms", 25_000);
        var holder = keepKeyInFlight("held");
        AtomicInteger assignments = new AtomicInteger();
        var container = newContainer(this::handleOnce);
        container.getContainerProperties().setConsumerRebalanceListener(new ConsumerRebalanceListener() {
            @Override
            public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

            @Override
            public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
                assignments.incrementAndGet();
            }
        });
        send(topic, 0, "before", "held", "after");
        installHandlerAndStart(container);
        await("it is delivered", () -> countDeliveries("held") > 0);
        send(topic, 1, "beside");
        awaitCommitted(group, 2);
        long began = System.nanoTime();
        int assigned = assignments.get();
        await("the poll interval is over", () -> System.nanoTime() - began > 26_000_000_000L);
        assertThat(effects).containsExactly("before", "beside");
        assertThat(committedRecords(group)).isEqualTo(2);

        holder.completeExceptionally(new NotStarted());
        awaitCommitted(group, 4);
        assertThat(effects).containsExactly("before", "beside", "held", "after");
        assertThat(assignments).hasValue(assigned);
        assertThat(deadLetters()).isEmpty();
    }

    @ParameterizedTest
    @ValueSource(strings = {"RangeAssignor", "CooperativeStickyAssignor", "the broker's"})
    void waitsThroughARebalanceAndAShutdown(String assignor) throws Exception {
        if (assignor.endsWith("Assignor")) {
            config.put("partition.assignment.strategy", "org.apache.kafka.clients.consumer." + assignor);
        } else {
            config.put("group.protocol", "consumer");
            config.remove("heartbeat.interval.ms");
        }
        var holders = List.of(keepKeyInFlight("held0"), keepKeyInFlight("held1"));
        send(topic, 0, "held0", "after0");
        send(topic, 1, "held1", "after1");
        var first = installHandlerAndStart(newContainer(this::handleOnce));
        await("both wait", () -> countDeliveries("held0") > 1 && countDeliveries("held1") > 1);
        AtomicInteger atSecond = new AtomicInteger();
        var second = installHandlerAndStart(newContainer(record -> {
            atSecond.incrementAndGet();
            handleOnce(record);
        }));
        await("one waits at the second consumer", () -> atSecond.get() > 1);
        first.stop();
        second.stop();
        await("both have ended", () -> !first.isChildRunning() && !second.isChildRunning());
        assertThat(committedRecords(group)).isZero();

        first.start();
        holders.get(0).complete(true);
        holders.get(1).completeExceptionally(new NotStarted());
        awaitCommitted(group, 4);
        assertThat(effects).containsExactlyInAnyOrder("after0", "held1", "after1");
        assertThat(deadLetters()).isEmpty();
    }

    @Test
    void waitsThroughAnOutageBeforeAndAfterTheWork() throws Exception {
        try (TcpProxy relay = new TcpProxy(URI.create(KafkaFixture.ENDPOINTS.split(",")[0]));
                Onced onced = Onced.builder()
                        .endpoints("http://127.0.0.1:" + relay.port())
                        .discovery(false)
                        .budget(Duration.ofSeconds(2))
                        .settleTimeout(Duration.ofSeconds(1))
                        .build()) {
            send(topic, 0, "a");
            installHandlerAndStart(newContainer(record -> onced.once(KafkaCall.of(record), Boolean.class, attempt -> {
                relay.cutConnections();
                return effects.add(record.value());
            })));
            await("it is delivered again", () -> countDeliveries("a") > 1);
            relay.open = true;
            await("it has run", () -> effects.size() == 1);
            long before = countDeliveries("a");
            await(
                    "it is delivered again, or given up",
                    () -> countDeliveries("a") > before || committedRecords(group) > 0);
            relay.open = true;
            awaitCommitted(group, 1);
            assertThat(effects).containsExactly("a");
            assertThat(deadLetters()).isEmpty();
        }
    }

    @Test
    void waitsWhileARedriveCanSettleTheKey() throws Exception {
        send(topic, 0, "second-time", "never");
        installHandlerAndStart(newContainer(record -> {
            Duration window = Duration.ofSeconds(record.key().equals("never") ? 12 : 3600);
            Call call = KafkaCall.of(record).lease(Duration.ofSeconds(8)).redriveFor(window);
            ONCED.once(call, Boolean.class, attempt -> {
                if (record.key().equals("never") || attempt.redrives() == 0) {
                    throw new IOException("timeout");
                }
                return effects.add(record.value());
            });
        }));
        awaitCommitted(group, 2);
        assertThat(effects).containsExactly("second-time");
        assertThat(deadLetters()).containsExactly("never idempotency_uncertain");
    }

    @Test
    void whatNeedsAnOperatorIsADeadLetter() throws Exception {
        handling = new OncedErrorHandling(null, Duration.ofSeconds(1));
        ONCED.once(callOf("conflict").request("another"), Boolean.class, attempt -> true);
        send(topic, 0, "uncertain", "failed", "conflict", "not-started", "bug", "good");

        installHandlerAndStart(newContainer(record -> {
            if (record.key().equals("bug")) {
                throw new IllegalStateException("outside the call");
            }
            ONCED.once(KafkaCall.of(record, record.key()), Boolean.class, attempt -> {
                if (record.key().equals("not-started")) {
                    throw new NotStarted();
                }
                effects.add(record.value());
                return switch (record.key()) {
                    case "uncertain" -> throw new IOException("timeout");
                    case "failed" -> throw new Failed("declined");
                    default -> true;
                };
            });
        }));
        awaitCommitted(group, 6);

        assertThat(effects).containsExactly("uncertain", "failed", "good");
        assertThat(countDeliveries("not-started")).isGreaterThan(1);
        assertThat(deadLetters())
                .containsExactly(
                        "uncertain idempotency_uncertain",
                        "failed failed",
                        "conflict idempotency_key_conflict",
                        "not-started not_started",
                        "bug listener_error");

        var letter = KafkaFixture.readAllRecords(topic + "-dlt").get(1);
        assertThat(header(letter, "onced-key")).isEqualTo("kafka:" + group + ":" + topic + ":failed");
        assertThat(header(letter, "onced-group")).isEqualTo(group);
        assertThat(header(letter, "onced-origin")).startsWith(topic + ":0:1:");
        assertThat(header(letter, "onced-detail")).contains("declined");
    }

    @Test
    void aSecondCallWithTheRecordsKeyIsNoReplay() throws Exception {
        handling = new OncedErrorHandling(null, Duration.ofSeconds(1));
        send(topic, 0, "made-twice", "used-twice", "nested");
        installHandlerAndStart(newContainer(record -> {
            String id = record.key();
            Call call = KafkaCall.of(record, id);
            ONCED.once(
                    call,
                    Boolean.class,
                    attempt -> id.equals("nested")
                            ? ONCED.once(KafkaCall.of(record, id, "step"), Boolean.class, step -> effects.add(id))
                            : effects.add(id));
            if (!id.equals("nested")) {
                ONCED.once(
                        id.equals("used-twice") ? call : KafkaCall.of(record, id),
                        Boolean.class,
                        attempt -> effects.add("second"));
            }
        }));
        awaitCommitted(group, 3);
        assertThat(effects).containsExactly("made-twice", "used-twice", "nested");
        assertThat(deadLetters()).containsExactly("made-twice key_used_twice", "used-twice key_used_twice");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aListenerThatRepeatsItselfGetsItsReplayInTheNextDelivery(boolean seeks) throws Exception {
        var container = newContainer(record -> {
            handleOnce(record);
            if (countDeliveries("a") == 1) {
                handleOnce(record); // as a retry does, after what follows the call has failed
            }
        });
        var theirs = new DefaultErrorHandler();
        theirs.setSeekAfterError(seeks);
        container.setCommonErrorHandler(theirs);
        send(topic, 0, "a");
        installHandlerAndStart(container);
        await("it is delivered again", () -> countDeliveries("a") > 1);
        awaitCommitted(group, 1);
        assertThat(deliveries).containsExactly("a", "a");
        assertThat(effects).containsExactly("a");
        assertThat(deadLetters()).isEmpty();
    }

    @Test
    void aDeadLetterThatIsSentAgainKeepsItsKey() throws Exception {
        send(topic, 0, "a");
        installHandlerAndStart(newContainer(record -> ONCED.once(KafkaCall.of(record), Boolean.class, attempt -> {
            effects.add(record.value());
            throw new IOException("timeout");
        })));
        awaitCommitted(group, 1);
        var letter = KafkaFixture.readAllRecords(topic + "-dlt").get(0);
        send(List.of(new ProducerRecord<>(topic, 1, letter.key(), letter.value(), letter.headers())));
        awaitCommitted(group, 2);
        assertThat(effects).containsExactly("a");
        assertThat(KafkaFixture.readAllRecords(topic + "-dlt"))
                .extracting(again -> header(again, "onced-key"))
                .containsExactly(header(letter, "onced-key"), header(letter, "onced-key"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void aRecordWaitsUntilTheDeadLetterTopicTakesIt(boolean oncedError) throws Exception {
        setMaxMessageBytes(topic + "-dlt", 100);
        AtomicInteger tries = new AtomicInteger();
        send(topic, 0, "bad", "good");
        installHandlerAndStart(newContainer(record -> {
            if (record.key().equals("bad")) {
                tries.incrementAndGet();
                throw oncedError ? new Failed("declined") : new ClassCastException();
            }
            handleOnce(record);
        }));
        await("it was refused often", () -> tries.get() > 5 || committedRecords(group) > 0);
        assertThat(committedRecords(group)).isZero();
        assertThat(effects).isEmpty();

        setMaxMessageBytes(topic + "-dlt", 100_000);
        awaitCommitted(group, 2);
        assertThat(deadLetters()).containsExactly(oncedError ? "bad failed" : "bad listener_error");
    }

    private static void setMaxMessageBytes(String topic, int bytes) throws Exception {
        // The broker learns of a new topic after the controller has confirmed it.
        await(
                "the broker knows " + topic,
                () -> KafkaFixture.ADMIN.listTopics().names().get().contains(topic));
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        var change = new AlterConfigOp(new ConfigEntry("max.message.bytes", "" + bytes), AlterConfigOp.OpType.SET);
        KafkaFixture.ADMIN
                .incrementalAlterConfigs(Map.of(resource, List.of(change)))
                .all()
                .get();
        await(
                "the limit holds",
                () -> KafkaFixture.ADMIN
                        .describeConfigs(List.of(resource))
                        .all()
                        .get()
                        .get(resource)
                        .get("max.message.bytes")
                        .value()
                        .equals("" + bytes));
    }

    @Test
    void noDeadLetterGoesToATopicThatTheListenerReads() throws Exception {
        send(topic, 0, "bad");
        installHandlerAndStart(newContainer(new ContainerProperties(Pattern.compile(topic + ".*")), record -> {
            throw new Failed("declined");
        }));
        await("it was refused often", () -> countDeliveries("bad") > 3);
        assertThat(committedRecords(group)).isZero();
        assertThat(deadLetters()).isEmpty();
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void anUnreadableRecordIsCopiedByteForByte(boolean wrapped) throws Exception {
        config.put("value.deserializer", wrapped ? ErrorHandlingDeserializer.class : IntegerDeserializer.class);
        config.put(ErrorHandlingDeserializer.VALUE_DESERIALIZER_CLASS, IntegerDeserializer.class);
        setMaxMessageBytes(topic, 4 << 20);
        setMaxMessageBytes(topic + "-dlt", 4 << 20);
        byte[] large = new byte[2 << 20];
        new Random(1).nextBytes(large);
        var bad = new ProducerRecord<>(topic, 0, new byte[] {-1, 0}, large);
        bad.headers().add("trace", "t-1".getBytes(UTF_8));
        send(List.of(
                new ProducerRecord<>(topic, 0, new byte[] {'a'}, new byte[] {0, 0, 0, 1}),
                bad,
                new ProducerRecord<>(topic, 0, new byte[] {'b'}, new byte[] {0, 0, 0, 2}),
                new ProducerRecord<>(topic, 0, null, new byte[] {'x'})));
        installHandlerAndStart(newContainer(this::handleOnce));
        awaitCommitted(group, 4);
        assertThat(effects).containsExactly(1, 2);
        var letters = KafkaFixture.readAllRecords(topic + "-dlt");
        assertThat(letters).extracting(l -> header(l, "onced-cause")).containsExactly("unreadable", "unreadable");
        assertThat(letters.get(0).key()).isEqualTo(bad.key());
        assertThat(letters.get(0).value()).isEqualTo(large);
        assertThat(header(letters.get(0), "trace")).isEqualTo("t-1");
    }

    @Test
    void eachGroupHandlesAMessageThatWasSentTwiceOnce() throws Exception {
        send(topic, 0, "a", "a");
        installHandlerAndStart(newContainer(this::handleOnce));
        var other = newContainer(this::handleOnce);
        other.getContainerProperties().setGroupId(group + "-other");
        installHandlerAndStart(other);
        awaitCommitted(group, 2);
        awaitCommitted(group + "-other", 2);
        assertThat(effects).containsExactly("a", "a");
    }

    @Test
    void aRecreatedTopicHasNewKeys() throws Exception {
        var container = newContainer(
                record -> ONCED.once(KafkaCall.of(record), Boolean.class, attempt -> effects.add(record.timestamp())));
        sendAndForgetTopic(System.currentTimeMillis() - 1000);
        installHandlerAndStart(container);
        awaitCommitted(group, 1);
        container.stop();
        KafkaFixture.ADMIN.deleteTopics(List.of(topic)).all().get();
        awaitCommitted(group, 0);
        KafkaFixture.createTopic(topic, 2, Map.of());
        sendAndForgetTopic(System.currentTimeMillis());
        container.start();
        awaitCommitted(group, 1);
        assertThat(effects).hasSize(2);
    }

    /** The shared producer would keep asking for the topic, and the broker creates a missing one when it is asked. */
    private void sendAndForgetTopic(long timestamp) throws Exception {
        Map<String, Object> broker = Map.of("bootstrap.servers", KafkaFixture.BROKER);
        try (var producer = new KafkaProducer<>(broker, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(topic, 0, timestamp, null, "a")).get();
        }
    }

    @Test
    void aLostResultCountsAsHandledOnlyForTheRecordsOwnCall() throws Exception {
        ONCED.once(callOf("own"), String.class, attempt -> "not a number");
        ONCED.once(Call.key(group, "step"), String.class, attempt -> "not a number");
        send(topic, 0, "own", "other");
        installHandlerAndStart(newContainer(record -> ONCED.once(
                record.key().equals("own") ? KafkaCall.of(record, "own") : Call.key(group, "step"),
                Integer.class,
                attempt -> 1)));
        awaitCommitted(group, 2);
        assertThat(deadLetters()).containsExactly("other not_replayable");
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void theApplicationsHandlerKeepsAllOtherErrors(boolean seeks) throws Exception {
        List<Object> skipped = new CopyOnWriteArrayList<>();
        var theirs = new DefaultErrorHandler((record, e) -> skipped.add(record.value()), new FixedBackOff(0, 0));
        theirs.setSeekAfterError(seeks);
        var holder = keepKeyInFlight("held");
        var container = newContainer(record -> {
            switch (record.key()) {
                case "bug" -> throw new IllegalStateException();
                case "failed" -> throw new Failed("declined");
                default -> handleOnce(record);
            }
        });
        container.setCommonErrorHandler(theirs);
        send(topic, 0, "bug", "held", "failed", "good");
        installHandlerAndStart(container);
        await("it is delivered again", () -> countDeliveries("held") > 2 || skipped.size() > 1);
        holder.completeExceptionally(new NotStarted());
        awaitCommitted(group, 4);
        assertThat(skipped).containsExactly("bug");
        assertThat(effects).containsExactly("held", "good");
        assertThat(deadLetters()).containsExactly("failed failed");
    }

    @ParameterizedTest
    @ValueSource(strings = {"batch", "auto-commit", "async-acks", "transaction", "no handler", "replaced handler"})
    void aContainerThatCouldLoseARecordStops(String kind) throws Exception {
        var container = newUnsafeContainer(kind, this::handleOnce);
        send(topic, 0, "a", "b");
        if (!kind.equals("no handler")) {
            handling.install(container);
        }
        if (kind.equals("replaced handler")) {
            container.setCommonErrorHandler(new DefaultErrorHandler());
        }
        container.start();
        awaitStopped(container);
        assertThat(effects).isEmpty();
    }

    @ParameterizedTest
    @ValueSource(strings = {"batch", "auto-commit", "transaction"})
    void anUnsafeContainerStopsAtAnErrorOfACallWithAnotherKey(String kind) throws Exception {
        var holder = keepKeyInFlight("a");
        send(topic, 0, "a", "b");
        awaitStopped(installHandlerAndStart(
                newUnsafeContainer(kind, record -> ONCED.once(callOf(record.key()), Boolean.class, attempt -> true))));
        holder.complete(true);
    }

    private void awaitStopped(ConcurrentMessageListenerContainer<String, Object> container) throws Exception {
        await("it stops, or skips", () -> !container.isRunning() || committedRecords(group) > 0);
        await(
                "it has left its group",
                () -> committedRecords(group) > 0
                        || KafkaFixture.ADMIN
                                .describeConsumerGroups(List.of(group))
                                .all()
                                .get()
                                .get(group)
                                .members()
                                .isEmpty());
        assertThat(committedRecords(group)).isZero();
        assertThat(container.isInExpectedState()).isFalse();
    }

    @ParameterizedTest
    @ValueSource(strings = {"batch", "auto-commit", "transaction"})
    void anUnsafeContainerWorksWithoutGuardedCalls(String kind) throws Exception {
        config.put("auto.commit.interval.ms", 100);
        AtomicBoolean failed = new AtomicBoolean();
        var container = newUnsafeContainer(kind, record -> {
            if (record.key().equals("flaky") && !failed.getAndSet(true)) {
                throw new IllegalStateException();
            }
            if (record.key().equals("bug") && !kind.equals("batch")) {
                throw new ClassCastException(); // which Spring skips at once
            }
            effects.add(record.value());
        });
        container.setAfterRollbackProcessor(new DefaultAfterRollbackProcessor<>(new FixedBackOff(0, 3)));
        send(topic, 0, "flaky", "bug", "good");
        send(topic, 1, "beside");
        installHandlerAndStart(container);
        awaitCommitted(group, 4);
        assertThat(effects).contains("flaky", "good", "beside");
        assertThat(deadLetters()).isEmpty();
    }

    private ConcurrentMessageListenerContainer<String, Object> newUnsafeContainer(
            String kind, Consumer<ConsumerRecord<String, Object>> listener) {
        var container = newContainer(listener);
        ContainerProperties properties = container.getContainerProperties();
        switch (kind) {
            case "batch" ->
                properties.setMessageListener((BatchMessageListener<String, Object>) all -> all.forEach(listener));
            case "auto-commit" -> properties.getKafkaConsumerProperties().put("enable.auto.commit", "true");
            case "async-acks" -> properties.setAsyncAcks(true);
            case "transaction" ->
                properties.setKafkaAwareTransactionManager(
                        new KafkaTransactionManager<>(producerFactory(Map.of("transactional.id", group))));
            default -> {}
        }
        return container;
    }

    private static DefaultKafkaProducerFactory<String, String> producerFactory(Map<String, Object> more) {
        Map<String, Object> config = new HashMap<>(more);
        config.put("bootstrap.servers", KafkaFixture.BROKER);
        return new DefaultKafkaProducerFactory<>(config, new StringSerializer(), new StringSerializer());
    }

    @Test
    void badInputIsRefused() {
        assertThatThrownBy(() -> KafkaCall.of(new ConsumerRecord<>(topic, 0, 0, "a", "a")))
                .hasMessageContaining("only in the thread");
        for (String name : List.of("", "{topic}", "{topics}-dlt", "dead letters")) {
            assertThatThrownBy(() -> new OncedErrorHandling(name, null)).hasMessageContaining("dead-letter-topic");
        }
        for (String origin : List.of("", "t:0:1", "t:0:1:x", "t:99999999999:1:1", "t:0:1:1\n")) {
            var record = new ConsumerRecord<>(topic, 0, 0, "a", "a");
            record.headers().add("onced-origin", origin.getBytes(UTF_8));
            assertThatThrownBy(() -> RecordPosition.originalOf(record)).hasMessageContaining("onced-origin must be");
        }
        var running = installHandlerAndStart(newContainer(this::handleOnce));
        assertThatThrownBy(() -> handling.install(running)).hasMessageContaining("is running");
    }
}
