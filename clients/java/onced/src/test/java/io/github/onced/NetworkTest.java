package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.onced.test.DevCluster;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ProxySelector;
import java.net.ServerSocket;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.UnaryOperator;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Batched calls, late grants and outages, against a real node behind a network that the test controls. */
@Timeout(300)
class NetworkTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    ClientFixture fixture;

    Onced newClient(UnaryOperator<Onced.Builder> settings) {
        fixture = new ClientFixture(settings.apply(ClientFixture.withLongTimeouts(cluster.builder())));
        return fixture.onced;
    }

    @AfterEach
    void close() {
        fixture.network = ClientFixture.SentRequest::forwardToNode;
        fixture.close();
    }

    CompletableFuture<Object> startCall(Call call, Object value) {
        return fixture.onced.onceAsync(call, Object.class, attempt -> CompletableFuture.completedFuture(value));
    }

    List<CompletableFuture<Object>> startCalls(int count) {
        return IntStream.range(0, count)
                .mapToObj(i -> startCall(ClientFixture.randomCall(), i))
                .toList();
    }

    static void assertAllSucceed(List<CompletableFuture<Object>> calls) {
        IntStream.range(0, calls.size())
                .forEach(i -> assertEquals(i, calls.get(i).join()));
    }

    long countBatches() {
        return fixture.sent.stream()
                .filter(request -> request.url().contains("batch?joined"))
                .count();
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void concurrentCallsAreBatchedWithinTheConnectionLimit(boolean batching) {
        newClient(b -> b.batching(batching).maxConnections(16));
        startCall(ClientFixture.randomCall(), 0).join();
        assertEquals(0, countBatches());
        AtomicInteger open = new AtomicInteger();
        AtomicInteger most = new AtomicInteger();
        fixture.network = request -> {
            most.accumulateAndGet(open.incrementAndGet(), Math::max);
            try {
                Thread.sleep(5); // a network with some latency
                return request.forwardToNode();
            } finally {
                open.decrementAndGet();
            }
        };
        assertAllSucceed(startCalls(300));
        assertEquals(batching, countBatches() > 0);
        assertTrue(most.get() <= 16, "connections: " + most);
    }

    @Test
    void aBadCallDoesNotFailTheRestOfItsBatch() {
        newClient(b -> b);
        Object deep = 1;
        for (int i = 0; i < 70; i++) {
            deep = List.of(deep);
        }
        List<CompletableFuture<Object>> before = startCalls(50);
        CompletableFuture<Object> refused = startCall(ClientFixture.randomCall().lease(Duration.ofDays(3000)), 1);
        Call tooDeep = ClientFixture.randomCall();
        CompletableFuture<Object> omitted = startCall(tooDeep, deep);
        assertAllSucceed(startCalls(50));
        assertAllSucceed(before);
        assertEquals(
                "invalid_request",
                Errors.codeOf(
                        assertThrows(CompletionException.class, refused::join).getCause()));
        assertSame(deep, omitted.join());
        assertEquals("committed", ClientFixture.keyStatus(fixture.onced, tooDeep));
    }

    @Test
    void callsAreSentUnbatchedIfAProxyRefusesBatches() {
        newClient(b -> b);
        fixture.network = request ->
                request.url().contains("batch") ? ClientFixture.newReply(403, "no") : request.forwardToNode();
        assertAllSucceed(startCalls(200));
        assertTrue(countBatches() > 0);
    }

    @Test
    void renewalsAndOutcomesPassClaimsThatHang() throws Exception {
        newClient(b -> b.maxConnections(8));
        CountDownLatch open = new CountDownLatch(1);
        List<CompletableFuture<Object>> stuck = new ArrayList<>();
        fixture.onced.once(ClientFixture.randomCall().lease(Duration.ofSeconds(3)), Integer.class, attempt -> {
            fixture.network = request -> {
                if (request.hasOperation("reserve")) {
                    open.await();
                }
                return request.forwardToNode();
            };
            stuck.addAll(startCalls(300));
            long before = fixture.countRequests("extend");
            ClientFixture.waitUntil("renewals", () -> fixture.countRequests("extend") >= before + 2);
            return 7;
        });
        assertTrue(stuck.stream().noneMatch(CompletableFuture::isDone));
        open.countDown();
        assertAllSucceed(stuck);
    }

    @Test
    void aSlowRequestDoesNotHoldBackLaterCalls() throws Exception {
        newClient(b -> b.tryTimeout(ClientFixture.LONG_TIMEOUT));
        Call slow = ClientFixture.randomCall();
        CountDownLatch open = new CountDownLatch(1);
        fixture.network = request -> {
            if (request.body().contains(slow.storedKey())) {
                open.await();
            }
            return request.forwardToNode();
        };
        CompletableFuture<Object> held = startCall(slow, 7);
        ClientFixture.waitUntil("sent", () -> fixture.countRequests("reserve") == 1);
        assertAllSucceed(startCalls(50));
        assertFalse(held.isDone());
        open.countDown();
        assertEquals(7, held.join());
    }

    @Test
    void workThatWaitedForItsExecutorDoesNotStartAfterItsLease() throws Exception {
        newClient(b -> b);
        List<Runnable> queued = new CopyOnWriteArrayList<>();
        Call call = ClientFixture.randomCall().lease(Duration.ofSeconds(3));
        AtomicInteger runs = new AtomicInteger();
        Settings settings = cluster.builder().budget(Duration.ofSeconds(2)).buildSettings(false);
        try (Onced onced =
                new Onced(new EventLoop(), new Log(), fixture, settings, JacksonCodec.STANDARD, queued::add)) {
            fixture.network = request ->
                    request.hasOperation("extend") ? ClientFixture.newReply(502, "") : request.forwardToNode();
            CompletableFuture<Integer> result = onced.onceAsync(
                    call, Integer.class, a -> CompletableFuture.completedFuture(runs.incrementAndGet()));
            ClientFixture.waitUntil(
                    "the lease ends",
                    () -> !queued.isEmpty()
                            && ClientFixture.keyStatus(fixture.onced, call).equals("uncertain"));
            queued.get(0).run();
            assertInstanceOf(
                    NotStarted.class,
                    assertThrows(CompletionException.class, result::join).getCause());
        }
        assertEquals(0, runs.get());
    }

    /** Ends the work of a call while the cluster is away. */
    void runUntilUnrecorded(Call call, Object outcome) {
        fixture.network = ClientFixture.SentRequest::forwardToNode;
        Unrecorded error = assertThrows(
                Unrecorded.class,
                () -> fixture.onced.once(call, Object.class, attempt -> {
                    fixture.network = request -> ClientFixture.newReply(502, "");
                    if (outcome instanceof Failed failure) {
                        throw failure;
                    }
                    return outcome;
                }));
        assertEquals(outcome instanceof Failed ? null : outcome, error.value());
        assertEquals(1, fixture.onced.unrecorded());
    }

    @Test
    void outcomesAreKeptUntilTheClusterIsBack() throws Exception {
        newClient(b -> b.settleTimeout(Duration.ofMillis(200)));
        for (Object outcome : List.of(7, new Failed("declined"))) {
            Call call = ClientFixture.randomCall();
            runUntilUnrecorded(call, outcome);
            fixture.network = ClientFixture.SentRequest::forwardToNode;
            ClientFixture.waitUntil("recorded", () -> fixture.onced.unrecorded() == 0);
            assertEquals(
                    outcome instanceof Failed ? "failed" : "committed", ClientFixture.keyStatus(fixture.onced, call));
        }
    }

    @Test
    void aQueuedFailureIsNotSentToARestoredCluster() throws Exception {
        newClient(b -> b.settleTimeout(Duration.ofMillis(200)));
        Call call = ClientFixture.randomCall();
        runUntilUnrecorded(call, new Failed("declined"));
        fixture.network = request -> {
            Transport.Reply reply = request.forwardToNode();
            return ClientFixture.newReply(reply.status(), reply.text(), "Onced-Node", "n1", "Onced-Generation", "99");
        };
        ClientFixture.waitUntil("given up", () -> fixture.onced.unrecorded() == 0);
        assertTrue(fixture.hasLogged("restored from a backup"));
        assertNotEquals("failed", ClientFixture.keyStatus(fixture.onced, call));
    }

    @Test
    void closeLogsWhatItCouldNotRecord() {
        newClient(b -> b.settleTimeout(Duration.ofMillis(200)));
        Call call = ClientFixture.randomCall();
        runUntilUnrecorded(call, 7);
        fixture.onced.close();
        assertTrue(fixture.hasLogged(call.storedKey() + " (fencing token "));
    }

    @Test
    void aFullRetryQueueDropsResponsesBeforeVerdicts() throws Exception {
        newClient(b -> b);
        fixture.network = request -> ClientFixture.newReply(502, "");
        OutcomeRetryQueue backlog = new OutcomeRetryQueue(fixture.onced.cluster, 2, 5);
        for (int i = 1; i <= 3; i++) {
            backlog.add(
                    new Outcome(
                            "commit",
                            Json.newObject().put("key", "kept-key-" + i).put("token", "7"),
                            "1234",
                            false,
                            0),
                    0);
        }
        assertEquals(2, backlog.size());
        assertTrue(fixture.hasLogged("kept-key-3"));
        ClientFixture.waitUntil(
                "sent without its response",
                () -> fixture.sent.stream()
                        .anyMatch(request -> request.body().matches(".*kept-key-2.*responseOmitted.*")));
        fixture.onced.cluster.loop.submit(backlog::flushAndClose).join();
    }

    @Test
    void noWorkRunsAgainstTheWrongCluster() throws Exception {
        newClient(b -> b.lineage("another").settleTimeout(Duration.ofSeconds(1)).budget(Duration.ofSeconds(1)));
        Work<Void> never = attempt -> {
            throw new AssertionError("it ran");
        };
        ClientFixture.waitUntil(
                "a node says so in time",
                () -> assertThrows(
                                Unavailable.class,
                                () -> fixture.onced.once(ClientFixture.randomCall(), Void.class, never))
                        .code()
                        .equals("wrong_cluster"));
    }

    @Test
    void theJvmsProxyIsNotUsed() throws Exception {
        newClient(b -> b);
        ProxySelector usual = ProxySelector.getDefault();
        try (ServerSocket silent = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            ProxySelector.setDefault(ProxySelector.of((InetSocketAddress) silent.getLocalSocketAddress()));
            try (Onced onced = cluster.builder().budget(Duration.ofSeconds(30)).build()) {
                assertEquals(7, onced.once(ClientFixture.randomCall(), Integer.class, attempt -> 7));
            }
        } finally {
            ProxySelector.setDefault(usual);
        }
    }
}
