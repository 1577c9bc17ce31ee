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

    StallingProxy proxy;
    long began;

    @BeforeEach
    void startCall() throws IOException {
        proxy = new StallingProxy(cluster.endpoints().get(0));
    }

    @AfterEach
    void close() throws IOException {
        proxy.close();
    }

    Onced.Builder builderThroughProxy(String scheme) {
        return ClientFixture.withLongTimeouts(cluster.builder())
                .endpoints(scheme + "://" + proxy.address())
                .discovery(false);
    }

    void stallNode() {
        began = System.nanoTime();
        proxy.stall();
    }

    long periodsSinceStall(long millis) {
        return (System.nanoTime() - began) / 1_000_000 / millis;
    }

    static CompletableFuture<Integer> startCall(Onced onced, Call call) {
        return onced.onceAsync(call, Integer.class, attempt -> CompletableFuture.completedFuture(1));
    }

    static List<CompletableFuture<Integer>> startCalls(Onced onced, int count) {
        return Stream.generate(() -> startCall(onced, ClientFixture.randomCall()))
                .limit(count)
                .toList();
    }

    static void assertAllUnavailable(List<CompletableFuture<Integer>> calls) {
        for (CompletableFuture<Integer> call : calls) {
            assertInstanceOf(
                    Unavailable.class,
                    assertThrows(CompletionException.class, call::join).getCause());
        }
    }

    @Test
    void callsThatComeDuringAStallShareConnections() throws Exception {
        try (Onced onced = builderThroughProxy("http").build()) {
            startCall(onced, ClientFixture.randomCall()).join();
            stallNode();
            List<CompletableFuture<Integer>> calls = new ArrayList<>();
            for (int i = 0; i < 80; i++) {
                calls.add(startCall(onced, ClientFixture.randomCall()));
                Thread.sleep(5); // the rate of the load
            }
            int connections = proxy.connectionCount();
            long most = 4 + periodsSinceStall(640);
            proxy.resume();
            calls.forEach(call -> assertEquals(1, call.join()));
            assertTrue(connections <= most, connections + " connections, at most " + most);
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void timeoutsDoNotBecomeNewConnections(boolean batching) throws Exception {
        try (ClientFixture fixture =
                new ClientFixture(builderThroughProxy("http").batching(batching).tryTimeout(Duration.ofMillis(200)))) {
            stallNode();
            List<CompletableFuture<Integer>> calls = startCalls(fixture.onced, 100);
            ClientFixture.waitUntil("many tries have timed out", () -> periodsSinceStall(1000) >= 3);
            int connections = proxy.connectionCount();
            long most = (batching ? 8 : 13) + periodsSinceStall(2000);
            proxy.resume();
            calls.forEach(call -> assertEquals(1, call.join()));
            assertTrue(connections <= most, connections + " connections, at most " + most);
        }
    }

    @Test
    void concurrentHandshakesAreLimited() {
        try (Onced onced = builderThroughProxy("https")
                .batching(false)
                .budget(Duration.ofSeconds(2))
                .build()) {
            stallNode();
            assertAllUnavailable(startCalls(onced, 100));
            assertTrue(
                    proxy.connectionCount() <= 4 + periodsSinceStall(2000), proxy.connectionCount() + " connections");
        }
    }

    @Test
    void aHandshakeThatHangsHoldsUpNoOpenConnection() throws Exception {
        Call first = ClientFixture.randomCall();
        Call second = ClientFixture.randomCall();
        CountDownLatch connecting = new CountDownLatch(1);
        CountDownLatch connected = new CountDownLatch(1);
        try (ClientFixture fixture = new ClientFixture(builderThroughProxy("http"))) {
            Transport network = new Transport() {
                @Override
                public Reply sendBlocking(String url, Map<String, String> headers, String body) {
                    throw new AssertionError();
                }

                @Override
                public Reply sendBlocking(String url, Map<String, String> headers, String body, Runnable ready)
                        throws IOException, InterruptedException {
                    if (body.contains(second.storedKey())) {
                        connecting.countDown();
                        connected.await();
                    }
                    ready.run();
                    Reply reply = fixture.sendBlocking(url, headers, body);
                    connecting.await();
                    return reply;
                }
            };
            Settings settings = builderThroughProxy("http")
                    .tryTimeout(ClientFixture.LONG_TIMEOUT)
                    .buildSettings(false);
            try (Onced onced = new Onced(new EventLoop(), new Log(), network, settings, JacksonCodec.STANDARD, null)) {
                startCall(onced, first);
                ClientFixture.waitUntil("sent", () -> fixture.countRequests("reserve") == 1);
                CompletableFuture<Integer> held = startCall(onced, second);
                connecting.await();
                startCalls(onced, 20).forEach(call -> assertEquals(1, call.join()));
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
            return ClientFixture.newReply(503, "");
        };
        Settings settings = builderThroughProxy("http")
                .maxConnections(8)
                .batching(false)
                .tryTimeout(Duration.ofMillis(1000))
                .settleTimeout(Duration.ofMillis(1))
                .buildSettings(false);
        try (Onced onced = new Onced(new EventLoop(), new Log(), busy, settings, JacksonCodec.STANDARD, null)) {
            List<CompletableFuture<Integer>> calls = startCalls(onced, 50);
            ClientFixture.waitUntil("the queue is older than a try", () -> timeouts.size() >= 50);
            List<Long> seen = List.copyOf(timeouts);
            calls.forEach(call -> call.cancel(true));
            assertTrue(seen.stream().filter(millis -> millis < 300).count() < 3, seen.toString());
        }
    }

    @Test
    void deadConnectionsAreReplaced() {
        try (Onced onced = builderThroughProxy("http")
                .maxConnections(8)
                .tryTimeout(Duration.ofMillis(500))
                .build()) {
            onced.get(ClientFixture.randomCall().storedKey()); // reads have one connection
            proxy.blackholeOpenConnections();
            assertTrue(onced.get(ClientFixture.randomCall().storedKey()).isEmpty());
            assertTrue(proxy.connectionCount() > 1);
        }
    }

    @Test
    void renewalsAndOutcomesPassDuplicatesThatWait() throws Exception {
        try (ClientFixture fixture =
                new ClientFixture(builderThroughProxy("http").maxConnections(8))) {
            Call call = ClientFixture.randomCall().lease(Duration.ofSeconds(3)).waitFor(ClientFixture.LONG_TIMEOUT);
            List<CompletableFuture<Integer>> duplicates = new ArrayList<>();
            fixture.onced.once(call, Integer.class, attempt -> {
                Stream.generate(() -> startCall(fixture.onced, call)).limit(200).forEach(duplicates::add);
                assertEquals(
                        1,
                        startCall(fixture.onced, ClientFixture.randomCall().waitFor(ClientFixture.LONG_TIMEOUT))
                                .join());
                long before = fixture.countRequests("extend");
                ClientFixture.waitUntil("a renewal", () -> fixture.countRequests("extend") > before);
                return 7;
            });
            duplicates.forEach(duplicate -> assertEquals(7, duplicate.join()));
        }
    }
}
