package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;

/** A late node gets no further connections. The time is virtual, and the node is a function. */
class BatchQueueTest {
    static final long START = 1_000_000;

    /** It runs all tasks in the test's thread, and delays each response by the node's latency. */
    static final class Node extends EventLoop implements Transport {
        final TreeMap<Long, List<Runnable>> tasks = new TreeMap<>();
        final List<Long> sent = new ArrayList<>();
        long clock = START;
        long takes = 200;
        long nextDelay;
        boolean broken;
        int active;
        int most;

        @Override
        long now() {
            return clock;
        }

        @Override
        Future<?> runAfter(long millis, Runnable task) {
            CompletableFuture<Void> timer = new CompletableFuture<>();
            tasks.computeIfAbsent(clock + millis, none -> new ArrayList<>()).add(() -> {
                if (timer.complete(null)) {
                    task.run();
                }
            });
            return timer;
        }

        @Override
        void run(Runnable task) {
            runAfter(nextDelay, task);
            nextDelay = 0;
        }

        @Override
        Future<?> runBlocking(Runnable request) {
            request.run();
            return CompletableFuture.completedFuture(null);
        }

        @Override
        public Reply send(String url, Map<String, String> headers, String body) throws IOException {
            sent.add(clock - START);
            most = Math.max(most, ++active);
            nextDelay = takes + (body.contains("\"wait\"") ? 20_000 : 0);
            runAfter(nextDelay, () -> active--);
            if (broken) {
                throw new IOException("the connection broke");
            }
            int tries = Json.read(body).path("operations").size();
            String results = String.join(",", Collections.nCopies(tries, "{\"status\":200,\"body\":{}}"));
            return ClientFixture.reply(200, "{\"results\":[" + results + "]}");
        }

        void finish() {
            most = 0;
            while (!tasks.isEmpty()) {
                clock = tasks.firstKey();
                tasks.remove(clock).forEach(Runnable::run);
            }
        }
    }

    final Node node = new Node();
    final NodeQueues link =
            new NodeQueues(node, new NodeProtocol(node, node, "default", null), "http://node", 64, true);
    final List<Long> took = new ArrayList<>();

    void call(long after, String op, String key, long limit, long parked) {
        BatchQueue.Message message = new BatchQueue.Message(op, "{\"key\":\"" + key + "\"}", null, parked);
        node.runAfter(after, () -> {
            long began = node.now();
            link.enqueue(new BatchQueue.CallTry(message, limit, began + 30_000, new EventLoop.Cancellation()))
                    .thenRun(() -> took.add(node.now() - began));
        });
    }

    void reserves(int count, long every) {
        took.clear();
        for (int i = 0; i < count; i++) {
            call(i * every, "reserve", "k", 5000, 0);
        }
        node.finish();
    }

    @Test
    void onlyANodeThatStaysSlowGetsMoreConnections() {
        reserves(70, 70);
        assertEquals(1, node.most);
        reserves(500, 70);
        reserves(70, 70);
        assertEquals(Collections.nCopies(70, 200L), took);
        node.broken = true;
        reserves(1, 0);
        node.broken = false;
        reserves(70, 70);
        assertEquals(1, node.most);
    }

    @Test
    void aStalledNodeGetsARequestNowAndThenForItsReplays() {
        node.takes = 4000;
        reserves(150, 10);
        assertEquals(List.of(0L, 640L, 1280L, 1920L), node.sent);
    }

    @Test
    void aHurriedTryWaitsForAQuarterOfItsTimeAlsoBehindAPatientOne() {
        node.takes = 4000;
        call(100, "reserve", "k", 200, 0);
        reserves(2, 20);
        assertEquals(List.of(0L, 150L), node.sent);
    }

    @Test
    void fullBatchesAndOtherKindsDoNotWait() {
        call(0, "commit", "k", 5000, 0);
        call(0, "extend", "k", 5000, 0);
        for (int i = 0; i < 5; i++) {
            call(20, "commit", "k".repeat(16_000), 5000, 0);
        }
        reserves(1 + 2 * 128, 0);
        assertEquals(List.of(0L, 0L, 0L, 0L, 0L, 20L), node.sent);
    }

    @Test
    void aDuplicateThatWaitsAtTheNodeHoldsNobodyBack() {
        call(0, "reserve", "k", 5000, 20_000);
        call(20, "reserve", "k", 5000, 0);
        node.finish();
        assertEquals(List.of(200L, 20_200L), took);
    }
}
