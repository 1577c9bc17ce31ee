package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.onced.test.DevCluster;
import java.io.IOException;
import java.math.BigDecimal;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Flow;
import java.util.concurrent.ForkJoinPool;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** What becomes of a key, for each way in which work can end. */
@Timeout(300)
class OnceTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    final ClientFixture fixture = new ClientFixture(ClientFixture.withLongTimeouts(cluster.builder()));
    final Onced onced = fixture.onced;
    final Call call = ClientFixture.randomCall();
    final AtomicInteger runs = new AtomicInteger();
    final Work<Integer> count = attempt -> runs.incrementAndGet();

    @AfterEach
    void close() {
        fixture.close();
    }

    String keyStatus() {
        return ClientFixture.keyStatus(onced, call);
    }

    <E extends Throwable> E assertCallThrows(Class<E> type, Call with, Exception thrown) {
        return assertThrows(
                type,
                () -> onced.once(with, Integer.class, attempt -> {
                    throw thrown;
                }));
    }

    @Test
    void aSecondCallWithAKeyInOneDeliveryIsRefused() {
        Call first =
                call.within(new Call.Delivery()).request(1).operation("pay").ttl(Duration.ofHours(1));
        assertCallThrows(NotStarted.class, first, new NotStarted());
        Thread.currentThread().interrupt();
        assertThrows(NotStarted.class, () -> onced.once(first, Integer.class, count));
        assertTrue(Thread.interrupted());

        CompletableFuture<Integer> work = new CompletableFuture<>();
        CompletableFuture<Integer> running = onced.onceAsync(first, Integer.class, attempt -> work);
        assertEquals(
                "key_used_twice",
                assertThrows(Refused.class, () -> onced.once(first, Integer.class, count))
                        .code());
        work.complete(7);
        running.join();
        Call changed = first.lease(Duration.ofMinutes(1)).waitFor(Duration.ZERO).redriveFor(Duration.ofHours(1));
        assertEquals(
                "key_used_twice",
                assertThrows(Refused.class, () -> onced.once(changed, Integer.class, count))
                        .code());

        assertEquals(7, onced.once(first.within(new Call.Delivery()), Integer.class, count));
        assertEquals(0, runs.get());
    }

    @Test
    void runsOnceInTheCallersThread() {
        Thread caller = Thread.currentThread();
        assertEquals(1, onced.once(call.request(10), Integer.class, attempt -> {
            assertSame(caller, Thread.currentThread());
            assertSame(attempt, Attempt.current());
            assertEquals(call.storedKey(), attempt.key());
            assertEquals(1, attempt.number());
            attempt.ttl(Duration.ofHours(3));
            return count.run(attempt);
        }));
        assertThrows(IllegalStateException.class, Attempt::current);
        assertEquals(1, onced.once(call.request(10), Integer.class, count));
        assertThrows(Conflict.class, () -> onced.once(call.request(11), Integer.class, count));
        assertThrows(Conflict.class, () -> onced.once(call.request(10).operation("other"), Integer.class, count));
        assertTrue(fixture.sent.stream()
                .anyMatch(sent -> sent.hasOperation("commit") && sent.body().contains("\"ttl\":\"10800000ms\"")));
        assertEquals(1, runs.get());
        assertEquals(List.of(), fixture.logged);
    }

    @Test
    void notStartedRunsAgainAndUnboundTakesAnotherRequest() {
        assertEquals(
                call.storedKey(),
                assertCallThrows(NotStarted.class, call, new NotStarted()).key());
        assertThrows(Conflict.class, () -> onced.once(call.request(2), Integer.class, count));
        assertEquals(1, onced.once(call, Integer.class, count));
        Call other = ClientFixture.randomCall();
        assertCallThrows(NotStarted.class, other, new NotStarted().unbound());
        assertEquals(2, onced.once(other.request(2), Integer.class, count));
    }

    record Decline(String reason, BigDecimal limit) {}

    @Test
    void aFailureIsReplayed() {
        Decline why = new Decline("limit", new BigDecimal("10.50"));
        Failed first = assertCallThrows(Failed.class, call, new Failed("declined", why));
        Failed again = assertThrows(Failed.class, () -> onced.once(call, Integer.class, count));
        assertEquals(
                List.of("declined", why, false),
                List.of(first.code(), first.response(Decline.class), first.replayed()));
        assertEquals(
                List.of("declined", why, true), List.of(again.code(), again.response(Decline.class), again.replayed()));
        assertEquals(0, runs.get());
    }

    @ParameterizedTest
    @ValueSource(strings = {"committed", "failed", "released"})
    void anyOtherExceptionIsUncertainUntilItIsSettled(String verdict) throws Exception {
        IOException timeout = new IOException("timed out");
        Uncertain first = assertCallThrows(Uncertain.class, call, timeout);
        assertSame(timeout, first.getCause());
        ClientFixture.waitUntil("the doubt arrives", () -> keyStatus().equals("uncertain"));
        assertEquals(
                Optional.empty(),
                assertThrows(Uncertain.class, () -> onced.once(call, Integer.class, count))
                        .token());
        String token = first.token().orElseThrow();
        switch (verdict) {
            case "committed" -> onced.commit(first.key(), token, 7);
            case "failed" -> onced.fail(first.key(), token, new Failed("declined"));
            default -> onced.release(first.key(), token);
        }
        assertEquals(verdict, keyStatus());
        assertEquals(0, runs.get());
    }

    @Test
    void anErrorIsThrownAsItIsAndLeavesTheKeyUncertain() throws Exception {
        assertThrows(
                StackOverflowError.class,
                () -> onced.once(call, Integer.class, attempt -> {
                    throw new StackOverflowError();
                }));
        ClientFixture.waitUntil("uncertain", () -> keyStatus().equals("uncertain"));
    }

    @Test
    void theVerdictOfANestedCallOrOfOnePartSaysNothingAboutTheWork() {
        for (Exception inner : List.of(new NotStarted(), new Failed("declined"))) {
            assertThrows(
                    Uncertain.class,
                    () -> onced.once(
                            ClientFixture.randomCall(),
                            Integer.class,
                            outer -> onced.once(ClientFixture.randomCall(), Integer.class, a -> {
                                throw inner;
                            })));
            assertCallThrows(Uncertain.class, ClientFixture.randomCall(), new CompletionException(inner));
        }
    }

    @Test
    void aDuplicateIsInFlightOrWaits() throws Exception {
        CompletableFuture<Integer> work = new CompletableFuture<>();
        CompletableFuture<Integer> first = onced.onceAsync(call, Integer.class, attempt -> work);
        ClientFixture.waitUntil("claimed", () -> keyStatus().equals("pending"));
        assertThrows(InFlight.class, () -> onced.once(call, Integer.class, count));
        assertThrows(InFlight.class, () -> onced.once(call.waitFor(Duration.ofMillis(50)), Integer.class, count));
        List<CompletableFuture<Integer>> waiting = Stream.generate(() -> onced.onceAsync(
                        call.waitFor(ClientFixture.LONG_TIMEOUT),
                        Integer.class,
                        a -> CompletableFuture.completedFuture(count.run(a))))
                .limit(40) // more than can wait at the node
                .toList();
        work.complete(7);
        assertEquals(7, first.get());
        waiting.forEach(duplicate -> assertEquals(7, duplicate.join()));
        assertEquals(0, runs.get());
    }

    @Test
    void aReturnedFutureIsAwaitedAndReplayedAsAFuture() throws Exception {
        ResultType<CompletionStage<List<UUID>>> type = new ResultType<>() {};
        List<UUID> ids = List.of(UUID.randomUUID());
        CompletionStage<List<UUID>> first = onced.once(
                call,
                type,
                attempt -> CompletableFuture.supplyAsync(
                        () -> {
                            assertEquals("pending", keyStatus());
                            return ids;
                        },
                        CompletableFuture.delayedExecutor(100, TimeUnit.MILLISECONDS)));
        assertEquals(ids, first.toCompletableFuture().getNow(null));
        assertEquals(
                ids,
                onced.once(call, type, attempt -> null).toCompletableFuture().getNow(null));
        assertThrows(
                NotStarted.class,
                () -> onced.once(
                        ClientFixture.randomCall(), type, a -> CompletableFuture.failedStage(new NotStarted())));
        assertThrows(
                Uncertain.class,
                () -> onced.once(
                        ClientFixture.randomCall(),
                        Object.class,
                        a -> CompletableFuture.failedFuture(new IOException())));
    }

    @Test
    void lazyResultsAreRefused() {
        for (ResultType<?> type : List.of(
                ResultType.of(IntStream.class),
                new ResultType<Stream<String>>() {},
                new ResultType<Iterator<String>>() {},
                new ResultType<Flow.Publisher<String>>() {},
                new ResultType<CompletableFuture<List<Stream<String>>>>() {})) {
            assertThrows(IllegalArgumentException.class, () -> onced.once(call, type, attempt -> null));
        }
        assertEquals(List.of(), fixture.sent);
        Uncertain hidden = assertThrows(Uncertain.class, () -> onced.once(call, Object.class, attempt -> Stream.of(1)));
        assertTrue(hidden.getMessage().contains("does its work later"));
    }

    @Test
    void anInterruptedThreadClaimsNothing() {
        Thread.currentThread().interrupt();
        assertThrows(NotStarted.class, () -> onced.once(call, Integer.class, count));
        assertTrue(Thread.interrupted());
        assertEquals(List.of(), fixture.sent);
    }

    @Test
    void anInterruptDuringTheClaimReleasesTheKey() {
        Thread caller = Thread.currentThread();
        CountDownLatch left = new CountDownLatch(1);
        fixture.network = request -> {
            if (request.hasOperation("reserve")) {
                caller.interrupt();
                left.await();
            }
            return request.forwardToNode();
        };
        assertThrows(NotStarted.class, () -> onced.once(call, Integer.class, count));
        left.countDown();
        onced.close();
        assertTrue(Thread.interrupted());
        assertEquals("released", keyStatus());
        assertEquals(0, runs.get());
    }

    @Test
    void anInterruptDuringTheWorkStaysSet() throws Exception {
        assertCallThrows(Uncertain.class, call, new IllegalStateException(new InterruptedException()));
        assertTrue(Thread.interrupted());
        ClientFixture.waitUntil("uncertain", () -> keyStatus().equals("uncertain"));
        Call finishes = ClientFixture.randomCall();
        assertEquals(7, onced.once(finishes, Integer.class, attempt -> {
            Thread.currentThread().interrupt();
            return 7;
        }));
        assertTrue(Thread.interrupted());
        assertEquals("committed", ClientFixture.keyStatus(onced, finishes));
    }

    @Test
    void cancelledFuturesRunAndCommitOrRunNothingAndLeaveNoClaim() {
        Set<Call> ran = ConcurrentHashMap.newKeySet();
        List<Call> calls = Stream.generate(ClientFixture::randomCall).limit(300).toList();
        List<CompletableFuture<Boolean>> futures = calls.stream()
                .map(one -> onced.onceAsync(one, Boolean.class, a -> CompletableFuture.completedFuture(ran.add(one))))
                .toList();
        futures.forEach(future -> future.cancel(true));
        onced.close();
        for (Call one : calls) {
            String status = ClientFixture.keyStatus(onced, one);
            assertTrue(status.matches(ran.contains(one) ? "committed" : "none|released"), status);
        }
        assertThrows(IllegalStateException.class, () -> onced.once(call, Integer.class, count));
    }

    @Test
    void workThatHasStartedIsRecordedAfterItsFutureWasCancelled() throws Exception {
        CompletableFuture<Integer> work = new CompletableFuture<>();
        CompletableFuture<Integer> result = onced.onceAsync(call, Integer.class, attempt -> {
            runs.incrementAndGet();
            return work;
        });
        ClientFixture.waitUntil("started", () -> runs.get() == 1);
        result.cancel(true);
        work.complete(7);
        assertEquals(7, onced.once(call.waitFor(ClientFixture.LONG_TIMEOUT), Integer.class, count));
    }

    @Test
    void anExecutorThatRefusesTheWorkReleasesTheKey() {
        try (Onced full = ClientFixture.withLongTimeouts(cluster.builder())
                .executor(task -> {
                    throw new RejectedExecutionException();
                })
                .build()) {
            CompletableFuture<Integer> result =
                    full.onceAsync(call, Integer.class, a -> CompletableFuture.completedFuture(count.run(a)));
            assertInstanceOf(
                    NotStarted.class,
                    assertThrows(CompletionException.class, result::join).getCause());
        }
        assertEquals("released", keyStatus());
    }

    @Test
    void redriveForFailsOnUpgradeNeededAndNeverClaimsWithoutIt() {
        fixture.network = request -> request.body().contains("redriveFor")
                ? ClientFixture.newReply(409, "{\"status\":409,\"code\":\"upgrade_needed\",\"applied\":\"no\"}")
                : request.forwardToNode();
        Call redriven = call.redriveFor(Duration.ofHours(1));
        Refused refusal = assertThrows(Refused.class, () -> onced.once(redriven, Integer.class, count));
        assertEquals("upgrade_needed", refusal.code());
        assertEquals(1, fixture.countRequests("reserve"));
        assertEquals(0, runs.get());
    }

    @Test
    void aRedriveHasTheSameEffectIdAndCannotRelease() throws Exception {
        Call redriven = call.redriveFor(Duration.ofHours(1)).waitFor(ClientFixture.LONG_TIMEOUT);
        List<String> seen = new ArrayList<>();
        for (Exception thrown : List.of(new IOException(), new NotStarted(), new Failed("declined"))) {
            Uncertain error = assertThrows(
                    Uncertain.class,
                    () -> onced.once(redriven, Integer.class, attempt -> {
                        assertEquals(seen.size(), attempt.redrives());
                        seen.add(attempt.effectId());
                        throw thrown;
                    }));
            assertTrue(error.redriveUntil().isPresent());
            ClientFixture.waitUntil("uncertain", () -> keyStatus().equals("uncertain"));
        }
        assertEquals(Collections.nCopies(3, seen.get(0)), seen);
        assertCallThrows(Failed.class, redriven, new Failed("declined").allAttempts());
        assertEquals("failed", keyStatus());
    }

    @Test
    void theLeaseIsRenewedWhileTheCommonPoolIsFull() throws Exception {
        CountDownLatch over = new CountDownLatch(1);
        for (int i = 0; i < ForkJoinPool.getCommonPoolParallelism() + 1; i++) {
            ForkJoinPool.commonPool().submit(() -> over.await(5, TimeUnit.MINUTES));
        }
        try {
            assertEquals(7, onced.once(call.lease(Duration.ofSeconds(3)), Integer.class, attempt -> {
                ClientFixture.waitUntil("renewals", () -> fixture.countRequests("extend") >= 2);
                return 7;
            }));
        } finally {
            over.countDown();
        }
    }

    @Test
    void aLostLeaseIsReportedToTheWork() {
        assertThrows(
                Unrecorded.class,
                () -> onced.once(call.lease(Duration.ofSeconds(3)), Integer.class, attempt -> {
                    assertFalse(attempt.lost());
                    onced.fail(attempt.key(), attempt.token(), new Failed("declined"));
                    assertInstanceOf(
                            Refused.class,
                            attempt.whenLost().toCompletableFuture().get());
                    assertTrue(attempt.lost());
                    return 7;
                }));
    }
}
