package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.onced.test.DevCluster;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiPredicate;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** A key whose work never began needs no operator. The node is real, and the test controls the network. */
@Timeout(300)
class AbandonQueueTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    static final String AWAY = "{\"status\":503,\"code\":\"idempotency_unavailable\",\"retryAfterMs\":1}";
    /** It asks for a pause beyond the call's budget, so the call ends at once. */
    static final String LOST = AWAY.replace(":1}", ":86400000}");

    static final String NO_ROUTE = "{\"status\":404,\"code\":\"route_not_found\"}";

    final Onced other = ClientFixture.patient(cluster.builder()).build();
    final Call call = ClientFixture.call();
    final AtomicInteger runs = new AtomicInteger();
    ClientFixture rig = new ClientFixture(ClientFixture.patient(cluster.builder()));

    @AfterEach
    void close() {
        rig.network = ClientFixture.Sent::pass;
        rig.close();
        other.close();
        assertEquals(0, runs.get());
    }

    void use(Onced.Builder builder) {
        rig.close();
        rig = new ClientFixture(builder);
    }

    /** Grants each reserve, and loses its response. Everything else goes this way. */
    void loseGrants(ClientFixture.Network rest) {
        rig.network = request -> {
            if (!request.is("reserve")) {
                return rest.carry(request);
            }
            request.pass();
            return ClientFixture.reply(503, LOST);
        };
    }

    void isUnavailable(Call made) {
        assertThrows(Unavailable.class, () -> rig.onced.once(made, Integer.class, attempt -> runs.incrementAndGet()));
    }

    void untilNoneIsKept() throws InterruptedException {
        ClientFixture.until("given back", () -> rig.onced.cluster.abandonQueue.size() == 0);
    }

    @Test
    void itIsGivenBackAfterAnOutageBeyondTheSettleTimeout() throws Exception {
        use(ClientFixture.patient(cluster.builder()).settleTimeout(Duration.ofMillis(1)));
        loseGrants(request -> ClientFixture.reply(503, AWAY));
        isUnavailable(call);
        ClientFixture.until("asked again", () -> rig.count("abandon") >= 2);
        assertEquals("pending", ClientFixture.status(other, call));
        rig.network = ClientFixture.Sent::pass;
        untilNoneIsKept();
        assertEquals("released", ClientFixture.status(other, call));
        assertEquals(1, rig.count("reserve"));
        assertEquals(List.of(), rig.logged);
    }

    @Test
    void manyCostAnOutageOneCallInEachRoundAndThenShareRequests() throws Exception {
        loseGrants(request -> ClientFixture.reply(503, AWAY));
        isUnavailable(call);
        ClientFixture.until("the outage is known", () -> rig.count("abandon") >= 2);
        List<Call> calls = Stream.generate(ClientFixture::call).limit(300).toList();
        calls.stream()
                .map(one -> rig.onced.onceAsync(
                        one, Integer.class, a -> CompletableFuture.completedFuture(runs.incrementAndGet())))
                .toList()
                .forEach(future -> assertThrows(CompletionException.class, future::join));
        long before = rig.count("abandon");
        ClientFixture.until("another round", () -> rig.count("abandon") > before);
        assertTrue(rig.sent.stream().noneMatch(request -> request.body().contains("\"op\":\"abandon\"")));
        rig.network = ClientFixture.Sent::pass;
        untilNoneIsKept();
        calls.forEach(one -> assertEquals("released", ClientFixture.status(other, one)));
        assertTrue(rig.count("abandon") < 100, "requests: " + rig.count("abandon"));
    }

    @Test
    void aReserveThatArrivesAfterTheAbandonIsGivenBackToo() throws Exception {
        rig.onced.once(ClientFixture.call(), Integer.class, attempt -> 1); // now reserves have a deadline
        CompletableFuture<ClientFixture.Sent> delayed = new CompletableFuture<>();
        CompletableFuture<Void> unclaimed = new CompletableFuture<>();
        rig.network = request -> {
            if (request.is("reserve")) {
                delayed.complete(request);
                return ClientFixture.reply(503, LOST);
            }
            Transport.Reply reply = request.pass();
            if (reply.text().contains("unclaimed")) {
                unclaimed.complete(null);
            }
            return reply;
        };
        isUnavailable(call);
        unclaimed.join();
        assertEquals("none", ClientFixture.status(other, call));
        assertEquals(201, delayed.join().pass().status());
        untilNoneIsKept();
        assertEquals("released", ClientFixture.status(other, call));
    }

    @ParameterizedTest
    @CsvSource({"true, 110, 600", "false, 0, 31"})
    void unclaimedIsFinalOnlyAfterTheReservesDeadline(boolean knowsTime, int tooEarly, int lateEnough)
            throws Exception {
        Instant start = Instant.now();
        if (knowsTime) {
            rig.onced.once(ClientFixture.call(), Integer.class, attempt -> 1);
        }
        AtomicInteger asked = new AtomicInteger();
        List<Integer> seconds = List.of(tooEarly, lateEnough);
        rig.network = request -> request.is("abandon")
                ? ClientFixture.reply(
                        200,
                        "{\"outcome\":\"unclaimed\"}",
                        "Onced-Time",
                        start.plusSeconds(seconds.get(asked.getAndIncrement())).toString())
                : ClientFixture.reply(503, LOST);
        isUnavailable(call);
        untilNoneIsKept();
        assertEquals(2, asked.get());
        assertEquals(List.of(), rig.logged);
    }

    @Test
    void anotherHoldersClaimStays() throws Exception {
        other.once(call, Integer.class, attempt -> {
            loseGrants(ClientFixture.Sent::pass);
            isUnavailable(call);
            ClientFixture.until("asked again", () -> rig.count("abandon") >= 2);
            assertEquals("pending", ClientFixture.status(other, call));
            return 1;
        });
        rig.onced.close();
        assertTrue(rig.told(call.storedKey() + " may be claimed"), rig.logged.toString());
    }

    @Test
    void aRefusalAfterAnUnansweredTryGivesItBack() throws Exception {
        rig.network = request -> {
            if (request.is("reserve") && rig.count("reserve") > 1) {
                return ClientFixture.reply(403, "");
            }
            Transport.Reply reply = request.pass();
            if (request.is("reserve")) {
                throw new IOException("the connection broke");
            }
            return reply;
        };
        assertThrows(Refused.class, () -> rig.onced.once(call, Integer.class, attempt -> runs.incrementAndGet()));
        rig.onced.close();
        assertEquals("released", ClientFixture.status(other, call));
    }

    @Test
    void aGrantThatCouldNotBeReleasedInTimeIsKeptToo() throws Exception {
        Settings settings = ClientFixture.patient(cluster.builder())
                .settleTimeout(Duration.ofMillis(100))
                .buildSettings(false);
        try (Onced full = new Onced(new EventLoop(), new Log(), rig, settings, JacksonCodec.STANDARD, task -> {
            throw new RejectedExecutionException();
        })) {
            rig.network = request -> request.is("release") ? ClientFixture.reply(503, AWAY) : request.pass();
            CompletableFuture<Integer> result =
                    full.onceAsync(call, Integer.class, a -> CompletableFuture.completedFuture(runs.incrementAndGet()));
            assertInstanceOf(
                    NotStarted.class,
                    assertThrows(CompletionException.class, result::join).getCause());
            ClientFixture.until(
                    "released", () -> ClientFixture.status(other, call).equals("released"));
            assertEquals(0, rig.count("doubt")); // after one, the cluster would not release the key
        }
    }

    @Test
    void afterARestoreItIsDroppedAndLogged() throws Exception {
        rig.network = request -> {
            if (request.is("abandon")) {
                return ClientFixture.reply(409, "{\"status\":409,\"code\":\"idempotency_stale_token\"}");
            }
            boolean lost = request.body().contains(call.storedKey());
            Transport.Reply reply = lost ? ClientFixture.reply(503, LOST) : request.pass();
            return ClientFixture.reply(
                    reply.status(), reply.text(), "Onced-Node", "n1", "Onced-Generation", lost ? "4" : "3");
        };
        rig.onced.once(ClientFixture.call(), Integer.class, attempt -> 1);
        isUnavailable(call);
        ClientFixture.until("logged", () -> rig.told(call.storedKey()));
        assertEquals(0, rig.onced.cluster.abandonQueue.size());
        assertTrue(rig.sent.stream().anyMatch(r -> r.is("abandon") && r.body().contains("\"generation\":3")));
    }

    @ParameterizedTest
    @CsvSource({"404, route_not_found, none", "409, upgrade_needed, level 6", "400, invalid_request, op must be one of"
    })
    void anOlderClusterGetsAReserveAndARelease(int status, String code, String detail) throws Exception {
        String refusal = "{\"status\":" + status + ",\"code\":\"" + code + "\",\"detail\":\"" + detail + "\"}";
        for (Call one : List.of(call, ClientFixture.call())) {
            AtomicInteger reserves = new AtomicInteger();
            rig.network = request -> {
                if (request.is("abandon")) {
                    return ClientFixture.reply(status, refusal);
                }
                Transport.Reply reply = request.pass();
                return request.is("reserve") && reserves.incrementAndGet() == 1
                        ? ClientFixture.reply(503, LOST)
                        : reply;
            };
            isUnavailable(one);
            ClientFixture.until(
                    "released", () -> ClientFixture.status(other, one).equals("released"));
        }
        assertEquals(1, rig.count("abandon"));
    }

    /** Loses a grant, and returns the operations that follow. The proxy gets each, and how many there were. */
    List<String> behindAProxy(int status, BiPredicate<String, Integer> refuses) throws Exception {
        use(ClientFixture.patient(cluster.builder())
                .endpoints(cluster.endpoints().get(0))
                .discovery(false));
        List<String> ops = new CopyOnWriteArrayList<>();
        rig.network = request -> {
            String op = request.url().substring(request.url().lastIndexOf('/') + 1);
            ops.add(request.body().contains("\"key\":\"\"") ? "keyless" : op);
            if (ops.size() == 1) {
                request.pass();
                return ClientFixture.reply(503, LOST);
            }
            return refuses.test(op, ops.size() - 1) ? ClientFixture.reply(status, "<html>") : request.pass();
        };
        isUnavailable(call);
        ClientFixture.until("released", () -> ClientFixture.status(other, call).equals("released"));
        return List.copyOf(ops).subList(1, ops.size());
    }

    @ParameterizedTest
    @ValueSource(ints = {403, 404, 405})
    void aProxyWithoutTheRouteGetsAReserveAndARelease(int status) throws Exception {
        assertEquals(
                List.of("abandon", "keyless", "abandon", "reserve", "release"),
                behindAProxy(status, (op, count) -> op.equals("abandon")));
    }

    @Test
    void aProxyThatRespondsWith404WhileItHasNoNodeIsAnOutage() throws Exception {
        assertEquals(
                List.of("abandon", "keyless", "abandon", "keyless", "abandon"),
                behindAProxy(404, (op, count) -> count <= 3));
    }

    @Test
    void butNotAfterTheSettleTimeout() throws Exception {
        use(ClientFixture.patient(cluster.builder()).settleTimeout(Duration.ofMillis(1)));
        loseGrants(request ->
                rig.count("abandon") == 1 ? ClientFixture.reply(503, AWAY) : ClientFixture.reply(404, NO_ROUTE));
        isUnavailable(call);
        ClientFixture.until("logged", () -> rig.told(call.storedKey()));
        assertEquals(1, rig.count("reserve"));
    }

    @Test
    void eachKeyBeyondTheBoundIsLoggedAndTheOthersAtClose() {
        rig.network = request -> ClientFixture.reply(503, AWAY);
        EventLoop loop = rig.onced.cluster.loop;
        AbandonQueue unused = new AbandonQueue(rig.onced.cluster, 2);
        loop.submit(() -> {
                    Stream.of(1, 2, 3, 4).forEach(n -> unused.addUnreleasedClaim("unused-key-" + n, "attempt-" + n, 0));
                    return CompletableFuture.completedFuture(null);
                })
                .join();
        assertTrue(rig.told("unused-key-3") && rig.told("unused-key-4"));
        assertFalse(rig.told("unused-key-2"));
        loop.submit(unused::close).join();
        assertEquals(4, rig.logged.size());
    }
}
