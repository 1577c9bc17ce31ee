package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.onced.test.DevCluster;
import java.io.IOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** A slow node gets larger requests, and not more connections. A bound grows with the time that its test has taken. */
@Timeout(300)
class SlowNodeTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    StallingProxy relay;
    long began;

    @BeforeEach
    void start() throws IOException {
        relay = new StallingProxy(cluster.endpoints().get(0));
    }

    @AfterEach
    void close() throws IOException {
        relay.close();
    }

    Onced.Builder builder(String scheme) {
        return ClientFixture.patient(cluster.builder())
                .endpoints(scheme + "://" + relay.address())
                .discovery(false);
    }

    void stall() {
        began = System.nanoTime();
        relay.stall();
    }

    long periods(long millis) {
        return (System.nanoTime() - began) / 1_000_000 / millis;
    }

    static CompletableFuture<Integer> start(Onced onced, Call call) {
        return onced.onceAsync(call, Integer.class, attempt -> CompletableFuture.completedFuture(1));
    }

    static List<CompletableFuture<Integer>> many(Onced onced, int count) {
        return Stream.generate(() -> start(onced, ClientFixture.call()))
                .limit(count)
                .toList();
    }

    static void allAreUnavailable(List<CompletableFuture<Integer>> calls) {
        for (CompletableFuture<Integer> call : calls) {
            assertInstanceOf(
                    Unavailable.class,
                    assertThrows(CompletionException.class, call::join).getCause());
        }
    }

    @Test
    void callsThatComeDuringAStallShareConnections() throws Exception {
        try (Onced onced = builder("http").build()) {
            start(onced, ClientFixture.call()).join();
            stall();
            List<CompletableFuture<Integer>> calls = new ArrayList<>();
            for (int i = 0; i < 80; i++) {
                calls.add(start(onced, ClientFixture.call()));
                Thread.sleep(5); // the rate of the load
            }
            int connections = relay.connections();
            long most = 4 + periods(640);
            relay.resume();
            calls.forEach(call -> assertEquals(1, call.join()));
            assertTrue(connections <= most, connections + " connections, at most " + most);
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void timeoutsDoNotBecomeNewConnections(boolean batching) throws Exception {
        try (ClientFixture rig =
                new ClientFixture(builder("http").batching(batching).tryTimeout(Duration.ofMillis(200)))) {
            stall();
            List<CompletableFuture<Integer>> calls = many(rig.onced, 100);
            ClientFixture.until("many tries have timed out", () -> periods(1000) >= 3);
            int connections = relay.connections();
            long most = (batching ? 8 : 13) + periods(2000);
            relay.resume();
            calls.forEach(call -> assertEquals(1, call.join()));
            assertTrue(connections <= most, connections + " connections, at most " + most);
        }
    }

    @Test
    void fewHandshakesAreUnderWay() {
        try (Onced onced =
                builder("https").batching(false).budget(Duration.ofSeconds(2)).build()) {
            stall();
            allAreUnavailable(many(onced, 100));
            assertTrue(relay.connections() <= 4 + periods(2000), relay.connections() + " connections");
        }
    }

    @Test
    void aHandshakeThatHangsHoldsUpNoOpenConnection() throws Exception {
        Call first = ClientFixture.call();
        Call second = ClientFixture.call();
        CountDownLatch connecting = new CountDownLatch(1);
        CountDownLatch connected = new CountDownLatch(1);
        try (ClientFixture rig = new ClientFixture(builder("http"))) {
            Transport network = new Transport() {
                @Override
                public Reply send(String url, Map<String, String> headers, String body) {
                    throw new AssertionError();
                }

                @Override
                public Reply send(String url, Map<String, String> headers, String body, Runnable ready)
                        throws IOException, InterruptedException {
                    if (body.contains(second.storedKey())) {
                        connecting.countDown();
                        connected.await();
                    }
                    ready.run();
                    Reply reply = rig.send(url, headers, body);
                    connecting.await();
                    return reply;
                }
            };
            Settings settings =
                    builder("http").tryTimeout(ClientFixture.PATIENCE).buildSettings(false);
            try (Onced onced = new Onced(new EventLoop(), new Log(), network, settings, JacksonCodec.STANDARD, null)) {
                start(onced, first);
                ClientFixture.until("sent", () -> rig.count("reserve") == 1);
                CompletableFuture<Integer> held = start(onced, second);
                connecting.await();
                many(onced, 20).forEach(call -> assertEquals(1, call.join()));
                assertFalse(held.isDone());
                connected.countDown();
            }
        }
    }

    @Test
    void aTryThatHasQueuedStillGivesTheNodeTimeToDecide() throws Exception {
        List<Long> timeouts = new CopyOnWriteArrayList<>();
        Transport busy = (url, headers, body) -> {
            timeouts.add(Long.parseLong(headers.get("Onced-Timeout").replace("ms", "")));
            Thread.sleep(50); // the latency of the node
            return ClientFixture.reply(503, "");
        };
        Settings settings = builder("http")
                .maxConnections(8)
                .batching(false)
                .tryTimeout(Duration.ofMillis(1000))
                .settleTimeout(Duration.ofMillis(1))
                .buildSettings(false);
        try (Onced onced = new Onced(new EventLoop(), new Log(), busy, settings, JacksonCodec.STANDARD, null)) {
            List<CompletableFuture<Integer>> calls = many(onced, 50);
            ClientFixture.until("the queue is older than a try", () -> timeouts.size() >= 50);
            List<Long> seen = List.copyOf(timeouts);
            calls.forEach(call -> call.cancel(true));
            assertTrue(seen.stream().filter(millis -> millis < 300).count() < 3, seen.toString());
        }
    }

    @Test
    void connectionsThatAreDeadGiveWay() {
        try (Onced onced = builder("http")
                .maxConnections(8)
                .tryTimeout(Duration.ofMillis(500))
                .build()) {
            onced.get(ClientFixture.call().storedKey()); // reads have one connection
            relay.forget();
            assertTrue(onced.get(ClientFixture.call().storedKey()).isEmpty());
            assertTrue(relay.connections() > 1);
        }
    }

    @Test
    void renewalsAndOutcomesPassDuplicatesThatWait() throws Exception {
        try (ClientFixture rig = new ClientFixture(builder("http").maxConnections(8))) {
            Call call = ClientFixture.call().lease(Duration.ofSeconds(3)).waitFor(ClientFixture.PATIENCE);
            List<CompletableFuture<Integer>> duplicates = new ArrayList<>();
            rig.onced.once(call, Integer.class, attempt -> {
                Stream.generate(() -> start(rig.onced, call)).limit(200).forEach(duplicates::add);
                assertEquals(
                        1,
                        start(rig.onced, ClientFixture.call().waitFor(ClientFixture.PATIENCE))
                                .join());
                long before = rig.count("extend");
                ClientFixture.until("a renewal", () -> rig.count("extend") > before);
                return 7;
            });
            duplicates.forEach(duplicate -> assertEquals(7, duplicate.join()));
        }
    }
}
