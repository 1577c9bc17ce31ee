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

/** A slow node gets no further connections. The time is virtual, and the node is a function. */
class BatchQueueTest {
    static final long START = 1_000_000;

    /** It runs all tasks in the test's thread, and delays each response by the node's latency. */
    static final class SimulatedNode extends EventLoop implements Transport {
        final TreeMap<Long, List<Runnable>> tasks = new TreeMap<>();
        final List<Long> sent = new ArrayList<>();
        long clock = START;
        long takes = 200;
        long nextDelay;
        boolean broken;
        int active;
        int most;

        @Override
        long nowMillis() {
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
        void runSoon(Runnable task) {
            runAfter(nextDelay, task);
            nextDelay = 0;
        }

        @Override
        Future<?> runOnWorkerThread(Runnable request) {
            request.run();
            return CompletableFuture.completedFuture(null);
        }

        @Override
        public Reply sendBlocking(String url, Map<String, String> headers, String body) throws IOException {
            sent.add(clock - START);
            most = Math.max(most, ++active);
            nextDelay = takes + (body.contains("\"wait\"") ? 20_000 : 0);
            runAfter(nextDelay, () -> active--);
            if (broken) {
                throw new IOException("the connection broke");
            }
            int tries = Json.read(body).path("operations").size();
            String results = String.join(",", Collections.nCopies(tries, "{\"status\":200,\"body\":{}}"));
            return ClientFixture.newReply(200, "{\"results\":[" + results + "]}");
        }

        void runAllTasks() {
            most = 0;
            while (!tasks.isEmpty()) {
                clock = tasks.firstKey();
                tasks.remove(clock).forEach(Runnable::run);
            }
        }
    }

    final SimulatedNode node = new SimulatedNode();
    final NodeQueues queues =
            new NodeQueues(node, new NodeProtocol(node, node, "default", null), "http://node", 64, true);
    final List<Long> took = new ArrayList<>();

    void scheduleCall(long after, String op, String key, long limit, long longPollMs) {
        BatchQueue.Message message = new BatchQueue.Message(op, "{\"key\":\"" + key + "\"}", null, longPollMs);
        node.runAfter(after, () -> {
            long began = node.nowMillis();
            queues.enqueue(new BatchQueue.CallTry(message, limit, began + 30_000, new EventLoop.Cancellation()))
                    .thenRun(() -> took.add(node.nowMillis() - began));
        });
    }

    void runReserves(int count, long every) {
        took.clear();
        for (int i = 0; i < count; i++) {
            scheduleCall(i * every, "reserve", "k", 5000, 0);
        }
        node.runAllTasks();
    }

    @Test
    void onlyANodeThatStaysSlowGetsMoreConnections() {
        runReserves(70, 70);
        assertEquals(1, node.most);
        runReserves(500, 70);
        runReserves(70, 70);
        assertEquals(Collections.nCopies(70, 200L), took);
        node.broken = true;
        runReserves(1, 0);
        node.broken = false;
        runReserves(70, 70);
        assertEquals(1, node.most);
    }

    @Test
    void aStalledNodeGetsARequestNowAndThenForItsReplays() {
        node.takes = 4000;
        runReserves(150, 10);
        assertEquals(List.of(0L, 640L, 1280L, 1920L), node.sent);
    }

    @Test
    void aTryQueuesForAQuarterOfItsTimeoutEvenBehindALongerOne() {
        node.takes = 4000;
        scheduleCall(100, "reserve", "k", 200, 0);
        runReserves(2, 20);
        assertEquals(List.of(0L, 150L), node.sent);
    }

    @Test
    void fullBatchesAndOtherKindsDoNotWait() {
        scheduleCall(0, "commit", "k", 5000, 0);
        scheduleCall(0, "extend", "k", 5000, 0);
        for (int i = 0; i < 5; i++) {
            scheduleCall(20, "commit", "k".repeat(16_000), 5000, 0);
        }
        runReserves(1 + 2 * 128, 0);
        assertEquals(List.of(0L, 0L, 0L, 0L, 0L, 20L), node.sent);
    }

    @Test
    void aLongPollDelaysNoOtherCall() {
        scheduleCall(0, "reserve", "k", 5000, 20_000);
        scheduleCall(20, "reserve", "k", 5000, 0);
        node.runAllTasks();
        assertEquals(List.of(200L, 20_200L), took);
    }
}
