package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.onced.test.DevCluster;
import java.math.BigInteger;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

/** Results at the largest limit that a namespace can have. */
@Timeout(300)
class LargeResultTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    /** As JSON it has exactly 1 MiB, in half as many characters. */
    static final String LARGEST = "é".repeat((1 << 19) - 1);

    static final ResultType<String> TEXT = ResultType.of(String.class);

    final ClientFixture fixture =
            new ClientFixture(ClientFixture.withLongTimeouts(cluster.builder()).namespace("large"));

    @BeforeAll
    static void createNamespace() throws Exception {
        String program = System.getenv().getOrDefault("ONCED_BIN", "onced");
        ProcessBuilder command = new ProcessBuilder(program, "ns", "set", "large", "--max-response-bytes", "1048576");
        command.environment().put("ONCED_ENDPOINTS", cluster.endpoints().getFirst());
        Process process = command.redirectErrorStream(true).start();
        String output = new String(process.getInputStream().readAllBytes());
        assertEquals(0, process.waitFor(), output);
    }

    @AfterEach
    void close() {
        fixture.close();
    }

    @Test
    void theLimitCountsEncodedBytes() {
        assertTrue(LARGEST.equals(ValuesTest.runAndReplay(fixture.onced, TEXT, LARGEST)));

        fixture.sent.clear();
        assertThrows(NotReplayable.class, () -> ValuesTest.runAndReplay(fixture.onced, TEXT, LARGEST + "x"));
        assertFalse(fixture.sent.stream().anyMatch(request -> request.body().contains("é")));
        assertTrue(fixture.hasLogged("up to 1 MiB"));
    }

    @Test
    void aLongNameOrNumberIsNoOutage() {
        Call call = ClientFixture.randomCall();
        fixture.onced.once(call, Object.class, attempt -> Map.of("n".repeat(60_000), BigInteger.TEN.pow(2000)));
        assertThrows(NotReplayable.class, () -> fixture.onced.once(call, Object.class, attempt -> null));
    }

    @Test
    void largeOutcomesWaitWholeAndAreResentAFewAtATime() {
        fixture.network = request -> ClientFixture.newReply(502, "");
        OutcomeRetryQueue queue = new OutcomeRetryQueue(fixture.onced.cluster, 100, 4 << 20);
        String json = '"' + LARGEST + '"';
        List<Integer> firstRound = fixture.onced
                .cluster
                .loop
                .submit(() -> {
                    for (int i = 0; i < 5; i++) {
                        queue.add(
                                new Outcome(
                                        "commit",
                                        Json.newObject().put("key", "k" + i).put("token", "7"),
                                        json,
                                        false,
                                        0),
                                0);
                    }
                    return CompletableFuture.completedFuture(queue.oldestOutcomes(256).stream()
                            .map(Outcome::responseBytes)
                            .toList());
                })
                .join();
        assertEquals(List.of(1 << 20, 1 << 20), firstRound);
        assertTrue(fixture.hasLogged("kept without their result"));
        fixture.onced.cluster.loop.submit(queue::flushAndClose).join();
    }

    @Test
    void anOutcomeThatAProxyRejectsIsRecordedWithoutItsResult() {
        fixture.network = request ->
                request.body().length() > 100_000 ? ClientFixture.newReply(413, "") : request.forwardToNode();
        assertThrows(NotReplayable.class, () -> ValuesTest.runAndReplay(fixture.onced, TEXT, LARGEST));
        assertTrue(fixture.hasLogged("status 413"));
        assertFalse(fixture.hasLogged("maxResponseBytes"));
    }
}
