package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.onced.test.DevCluster;
import java.io.IOException;
import java.math.BigDecimal;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

/** The client with its keys in memory, against a real cluster. */
@Timeout(300)
class MemoryClusterTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    /** Makes random calls, and returns all that the work and the callers have seen. */
    static List<String> outcomesOfRandomCalls(Onced onced) {
        Random random = new Random(1);
        List<String> seen = new ArrayList<>();
        for (int i = 0; i < 150; i++) {
            Call call = Call.key("story-key", random.nextInt(40))
                    .request(random.nextInt(8) == 0)
                    .operation(random.nextInt(8) == 0 ? "other" : "");
            int ending = random.nextInt(6);

            try {
                seen.add(call + " "
                        + onced.once(call, BigDecimal.class, attempt -> {
                            seen.add("attempt " + attempt.number() + " after " + attempt.previous());
                            return switch (ending) {
                                case 0 -> throw new NotStarted();
                                case 1 -> throw new NotStarted().unbound();
                                case 2 -> throw new Failed("declined", 7);
                                case 3 -> onced.once(call, BigDecimal.class, inner -> BigDecimal.ZERO);
                                default -> new BigDecimal("10.50");
                            };
                        }));
            } catch (Failed e) {
                seen.add(e.code() + e.replayed() + e.response(Integer.class));
            } catch (Uncertain e) {
                seen.add("uncertain " + ((OncedException) e.getCause()).code());
                onced.commit(e.key(), e.token().orElseThrow(), 1);
            } catch (OncedException e) {
                seen.add(e.code());
            }

            seen.add(onced.get(call.storedKey()).map(KeyRecord::status).orElse("none"));
        }
        return seen;
    }

    @Test
    void memoryClusterDecidesAsARealOneDoes() {
        try (Onced memory = Onced.builder().inMemory(true).build();
                Onced real = ClientFixture.withLongTimeouts(cluster.builder()).build()) {
            assertEquals(outcomesOfRandomCalls(real), outcomesOfRandomCalls(memory));
            assertEquals(real.counts(), memory.counts());
            for (String outcome : List.of("executed", "replayed", "failed", "not_started", "conflict", "in_flight")) {
                assertTrue(memory.counts().get(outcome) > 0, outcome);
            }
        }
    }

    @Test
    void onlyARedriveRunsAnUncertainKey() {
        try (Onced memory = Onced.builder().inMemory(true).build()) {
            List<String> ids = new ArrayList<>();
            Call call = ClientFixture.randomCall().redriveFor(Duration.ofHours(1));
            Work<Integer> work = attempt -> {
                ids.add(attempt.effectId());
                if (attempt.redrives() == 0) {
                    throw new IOException("timeout");
                }
                return 1;
            };
            assertThrows(Uncertain.class, () -> memory.once(call, Integer.class, work));
            assertThrows(Uncertain.class, () -> memory.once(Call.key(call.storedKey()), Integer.class, work));
            assertEquals(1, memory.once(call.waitFor(ClientFixture.LONG_TIMEOUT), Integer.class, work));
            assertEquals(List.of(ids.get(0), ids.get(0)), ids);
        }
    }
}
