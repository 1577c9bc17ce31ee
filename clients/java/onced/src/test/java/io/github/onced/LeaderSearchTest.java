package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.net.URI;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;

/** Plays clients/vectors/leader.json, with simulated nodes and a clock that only the case moves. */
class LeaderSearchTest {
    @TestFactory
    Stream<DynamicTest> choosesEndpointsAsTheSharedVectorsSay() throws Exception {
        List<DynamicTest> tests = new ArrayList<>();
        for (JsonNode c : VectorsTest.JSON
                .readTree(Path.of("../../vectors/leader.json").toFile())
                .get("cases")) {
            tests.add(DynamicTest.dynamicTest(c.get("name").asText(), () -> new VectorPlayer().runCase(c)));
        }
        assertFalse(tests.isEmpty());
        return tests.stream();
    }

    static final class VectorPlayer extends EventLoop implements Transport {
        final AtomicLong clock = new AtomicLong(1_000_000);
        final Set<String> asked = ConcurrentHashMap.newKeySet();
        final Set<String> written = ConcurrentHashMap.newKeySet();
        final AtomicInteger turns = new AtomicInteger();
        final AtomicInteger tasks = new AtomicInteger(); // requests whose response the client has not dealt with
        volatile JsonNode step;
        volatile String leader = "n3";

        @Override
        long nowMillis() {
            return clock.get();
        }

        @Override
        void runSoon(Runnable response) {
            super.runSoon(() -> {
                response.run();
                tasks.decrementAndGet();
            });
        }

        @Override
        Future<?> runOnWorkerThread(Runnable request) {
            tasks.incrementAndGet();
            return super.runOnWorkerThread(request);
        }

        void runCase(JsonNode c) throws Exception {
            List<String> endpoints = new ArrayList<>();
            c.get("endpoints").forEach(host -> endpoints.add(host.asText()));
            Settings settings = new Onced.Builder(Map.of())
                    .endpoints(endpoints)
                    .discovery(c.path("discovery").asBoolean(true))
                    .buildSettings(false);
            Nodes nodes = new Nodes(this, this, settings);
            for (JsonNode next : c.get("steps")) {
                step = next;
                leader = step.path("leader").asText(leader);
                clock.addAndGet((long) (step.path("after").asDouble() * 1000));
                asked.clear();
                written.clear();
                String last = null;
                for (int i = 0; i < step.path("writes").asInt(20); i++) {
                    last = callAndReturnRespondingNode(nodes, "{\"key\":\"k\"}");
                }
                assertEquals(step.get("last").asText(), last, step.toString());
                step.path("unasked").forEach(host -> assertFalse(asked.contains(host.asText()), step.toString()));
                step.path("unwritten").forEach(host -> assertFalse(written.contains(host.asText()), step.toString()));
                if (step.has("reads")) {
                    assertEquals(step.get("reads").asText(), callAndReturnRespondingNode(nodes, null));
                }
            }
        }

        String callAndReturnRespondingNode(Nodes nodes, String body) throws Exception {
            Response response = submit(() -> nodes.newRetryingCall(
                                    body == null ? "" : "commit", "k", body, nowMillis() + 100_000, any -> true)
                            .send())
                    .get(2, TimeUnit.MINUTES);
            ClientFixture.waitUntil("idle", () -> tasks.get() == 0);
            return response.textField("host");
        }

        @Override
        public Reply sendBlocking(String url, Map<String, String> headers, String body) throws IOException {
            String host = URI.create(url).getHost();
            asked.add(host);
            if (body != null) {
                written.add(host);
            }
            if (step.path("down").asText().equals(host)) {
                throw new NotSent("refused", null);
            }
            clock.addAndGet(step.path("far").asText().equals(host) ? 20 : 0);
            String node = host.equals("lb") ? "n" + (1 + turns.getAndIncrement() % 2) : "n" + host.substring(1);
            boolean busy = step.path("busy").asText().equals(host);
            String text = busy
                    ? "{'status':503,'code':'idempotency_unavailable','applied':'no'}"
                    : "{'host':'" + host
                            + "','nodes':[{'id':'n1','httpAddress':'n1'},{'id':'n2','httpAddress':'n2'},{'id':'n3','httpAddress':'n3'}]}";
            return ClientFixture.newReply(
                    busy ? 503 : 200, text.replace('\'', '"'), "Onced-Node", node, "Onced-Leader", leader);
        }
    }
}
