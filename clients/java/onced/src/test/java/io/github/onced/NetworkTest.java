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

/** Joined calls, late grants and outages, against a real node behind a network that the test controls. */
@Timeout(300)
class NetworkTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    ClientFixture rig;

    Onced client(UnaryOperator<Onced.Builder> settings) {
        rig = new ClientFixture(settings.apply(ClientFixture.patient(cluster.builder())));
        return rig.onced;
    }

    @AfterEach
    void close() {
        rig.network = ClientFixture.Sent::pass;
        rig.close();
    }

    CompletableFuture<Object> start(Call call, Object value) {
        return rig.onced.onceAsync(call, Object.class, attempt -> CompletableFuture.completedFuture(value));
    }

    List<CompletableFuture<Object>> many(int count) {
        return IntStream.range(0, count)
                .mapToObj(i -> start(ClientFixture.call(), i))
                .toList();
    }

    static void allSucceed(List<CompletableFuture<Object>> calls) {
        IntStream.range(0, calls.size())
                .forEach(i -> assertEquals(i, calls.get(i).join()));
    }

    long batches() {
        return rig.sent.stream()
                .filter(request -> request.url().contains("batch?joined"))
                .count();
    }

    @ParameterizedTest
    @ValueSource(booleans = {true, false})
    void concurrentCallsAreJoinedWithinTheLimitOnConnections(boolean batching) {
        client(b -> b.batching(batching).maxConnections(16));
        start(ClientFixture.call(), 0).join();
        assertEquals(0, batches());
        AtomicInteger open = new AtomicInteger();
        AtomicInteger most = new AtomicInteger();
        rig.network = request -> {
            most.accumulateAndGet(open.incrementAndGet(), Math::max);
            try {
                Thread.sleep(5); // a network with some latency
                return request.pass();
            } finally {
                open.decrementAndGet();
            }
        };
        allSucceed(many(300));
        assertEquals(batching, batches() > 0);
        assertTrue(most.get() <= 16, "connections: " + most);
    }

    @Test
    void aBadCallDoesNotFailItsNeighbours() {
        client(b -> b);
        Object deep = 1;
        for (int i = 0; i < 70; i++) {
            deep = List.of(deep);
        }
        List<CompletableFuture<Object>> before = many(50);
        CompletableFuture<Object> refused = start(ClientFixture.call().lease(Duration.ofDays(3000)), 1);
        Call tooDeep = ClientFixture.call();
        CompletableFuture<Object> omitted = start(tooDeep, deep);
        allSucceed(many(50));
        allSucceed(before);
        assertEquals(
                "invalid_request",
                Errors.codeOf(
                        assertThrows(CompletionException.class, refused::join).getCause()));
        assertSame(deep, omitted.join());
        assertEquals("committed", ClientFixture.status(rig.onced, tooDeep));
    }

    @Test
    void callsGoAloneIfAProxyRefusesBatches() {
        client(b -> b);
        rig.network = request -> request.url().contains("batch") ? ClientFixture.reply(403, "no") : request.pass();
        allSucceed(many(200));
        assertTrue(batches() > 0);
    }

    @Test
    void renewalsAndOutcomesPassClaimsThatHang() throws Exception {
        client(b -> b.maxConnections(8));
        CountDownLatch open = new CountDownLatch(1);
        List<CompletableFuture<Object>> stuck = new ArrayList<>();
        rig.onced.once(ClientFixture.call().lease(Duration.ofSeconds(3)), Integer.class, attempt -> {
            rig.network = request -> {
                if (request.is("reserve")) {
                    open.await();
                }
                return request.pass();
            };
            stuck.addAll(many(300));
            long before = rig.count("extend");
            ClientFixture.until("renewals", () -> rig.count("extend") >= before + 2);
            return 7;
        });
        assertTrue(stuck.stream().noneMatch(CompletableFuture::isDone));
        open.countDown();
        allSucceed(stuck);
    }

    @Test
    void aSlowRequestDoesNotHoldBackLaterCalls() throws Exception {
        client(b -> b.tryTimeout(ClientFixture.PATIENCE));
        Call slow = ClientFixture.call();
        CountDownLatch open = new CountDownLatch(1);
        rig.network = request -> {
            if (request.body().contains(slow.storedKey())) {
                open.await();
            }
            return request.pass();
        };
        CompletableFuture<Object> held = start(slow, 7);
        ClientFixture.until("sent", () -> rig.count("reserve") == 1);
        allSucceed(many(50));
        assertFalse(held.isDone());
        open.countDown();
        assertEquals(7, held.join());
    }

    @Test
    void workThatWaitedForItsExecutorDoesNotStartAfterItsLease() throws Exception {
        client(b -> b);
        List<Runnable> queued = new CopyOnWriteArrayList<>();
        Call call = ClientFixture.call().lease(Duration.ofSeconds(3));
        AtomicInteger runs = new AtomicInteger();
        Settings settings = cluster.builder().budget(Duration.ofSeconds(2)).buildSettings(false);
        try (Onced onced = new Onced(new EventLoop(), new Log(), rig, settings, JacksonCodec.STANDARD, queued::add)) {
            rig.network = request -> request.is("extend") ? ClientFixture.reply(502, "") : request.pass();
            CompletableFuture<Integer> result = onced.onceAsync(
                    call, Integer.class, a -> CompletableFuture.completedFuture(runs.incrementAndGet()));
            ClientFixture.until(
                    "the lease ends",
                    () -> !queued.isEmpty()
                            && ClientFixture.status(rig.onced, call).equals("uncertain"));
            queued.get(0).run();
            assertInstanceOf(
                    NotStarted.class,
                    assertThrows(CompletionException.class, result::join).getCause());
        }
        assertEquals(0, runs.get());
    }

    /** Ends the work of a call while the cluster is away. */
    void unrecorded(Call call, Object outcome) {
        rig.network = ClientFixture.Sent::pass;
        Unrecorded error = assertThrows(
                Unrecorded.class,
                () -> rig.onced.once(call, Object.class, attempt -> {
                    rig.network = request -> ClientFixture.reply(502, "");
                    if (outcome instanceof Failed failure) {
                        throw failure;
                    }
                    return outcome;
                }));
        assertEquals(outcome instanceof Failed ? null : outcome, error.value());
        assertEquals(1, rig.onced.unrecorded());
    }

    @Test
    void outcomesAreKeptUntilTheClusterIsBack() throws Exception {
        client(b -> b.settleTimeout(Duration.ofMillis(200)));
        for (Object outcome : List.of(7, new Failed("declined"))) {
            Call call = ClientFixture.call();
            unrecorded(call, outcome);
            rig.network = ClientFixture.Sent::pass;
            ClientFixture.until("recorded", () -> rig.onced.unrecorded() == 0);
            assertEquals(outcome instanceof Failed ? "failed" : "committed", ClientFixture.status(rig.onced, call));
        }
    }

    @Test
    void aKeptFailureIsNotSentToARestoredCluster() throws Exception {
        client(b -> b.settleTimeout(Duration.ofMillis(200)));
        Call call = ClientFixture.call();
        unrecorded(call, new Failed("declined"));
        rig.network = request -> {
            Transport.Reply reply = request.pass();
            return ClientFixture.reply(reply.status(), reply.text(), "Onced-Node", "n1", "Onced-Generation", "99");
        };
        ClientFixture.until("given up", () -> rig.onced.unrecorded() == 0);
        assertTrue(rig.told("restored from a backup"));
        assertNotEquals("failed", ClientFixture.status(rig.onced, call));
    }

    @Test
    void closeLogsWhatItCouldNotRecord() {
        client(b -> b.settleTimeout(Duration.ofMillis(200)));
        Call call = ClientFixture.call();
        unrecorded(call, 7);
        rig.onced.close();
        assertTrue(rig.told(call.storedKey() + " (fencing token "));
    }

    @Test
    void beyondTheBoundResponsesGoBeforeVerdicts() throws Exception {
        client(b -> b);
        rig.network = request -> ClientFixture.reply(502, "");
        OutcomeRetryQueue backlog = new OutcomeRetryQueue(rig.onced.cluster, 2, 5);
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
        assertTrue(rig.told("kept-key-3"));
        ClientFixture.until(
                "sent without its response",
                () -> rig.sent.stream().anyMatch(request -> request.body().matches(".*kept-key-2.*responseOmitted.*")));
        rig.onced.cluster.loop.submit(backlog::close).join();
    }

    @Test
    void anotherClusterRunsNothing() throws Exception {
        client(b -> b.lineage("another").settleTimeout(Duration.ofSeconds(1)).budget(Duration.ofSeconds(1)));
        Work<Void> never = attempt -> {
            throw new AssertionError("it ran");
        };
        ClientFixture.until(
                "a node says so in time",
                () -> assertThrows(Unavailable.class, () -> rig.onced.once(ClientFixture.call(), Void.class, never))
                        .code()
                        .equals("wrong_cluster"));
    }

    @Test
    void theJvmsProxyIsNotUsed() throws Exception {
        client(b -> b);
        ProxySelector usual = ProxySelector.getDefault();
        try (ServerSocket silent = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            ProxySelector.setDefault(ProxySelector.of((InetSocketAddress) silent.getLocalSocketAddress()));
            try (Onced onced = cluster.builder().budget(Duration.ofSeconds(30)).build()) {
                assertEquals(7, onced.once(ClientFixture.call(), Integer.class, attempt -> 7));
            }
        } finally {
            ProxySelector.setDefault(usual);
        }
    }
}
