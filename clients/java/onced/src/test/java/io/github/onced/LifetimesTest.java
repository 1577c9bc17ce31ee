package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Plays clients/vectors/lifetimes.json with the cluster in memory. */
@Timeout(300)
class LifetimesTest {
    final ClientFixture fixture =
            new ClientFixture(Onced.builder().endpoints(MemoryNamespace.ENDPOINT)); // only for its log

    @AfterEach
    void close() {
        fixture.close();
    }

    static JsonNode loadVectors(String name) throws IOException {
        JsonNode list = new ObjectMapper()
                .readTree(Path.of("../../vectors/lifetimes.json").toFile())
                .path(name);
        assertFalse(list.isEmpty());
        return list;
    }

    /** Returns which attempt ran, and what the caller got. */
    static List<String> runStep(MemoryCluster cluster, int number, JsonNode step, Map<String, Integer> effects) {
        Call call =
                Call.key(step.path("key").asText()).request(step.path("request").asText());
        if (step.has("ttlMs")) {
            call = call.ttl(Duration.ofMillis(step.path("ttlMs").asLong()));
        }
        if (step.has("redriveForMs")) {
            call = call.redriveFor(Duration.ofMillis(step.path("redriveForMs").asLong()));
        }

        List<String> ran = new ArrayList<>();
        String gets;
        try (Onced onced =
                cluster.builder().namespace(step.path("namespace").asText()).build()) {
            gets = "value "
                    + onced.once(call, Integer.class, attempt -> {
                        ran.add("attempt " + attempt.number());
                        if (step.has("redriveForMs")) {
                            effects.putIfAbsent(attempt.effectId(), effects.size() + 1);
                            ran.add("effect " + effects.get(attempt.effectId()));
                        }
                        return switch (step.path("ends").asText()) {
                            case "returns" -> number;
                            case "fails" -> throw new Failed("prohibited");
                            case "not_started" -> throw new NotStarted();
                            case "unbound" -> throw new NotStarted().unbound();
                            default -> throw new IOException();
                        };
                    });
        } catch (Expired e) {
            gets = (e.code() + " " + e.verdict().orElse("")).strip();
        } catch (OncedException e) {
            gets = e.code();
        }

        return List.of(String.join(", ", ran), gets);
    }

    @Test
    void memoryClusterRespondsAsTheStateMachineDoes() throws IOException {
        for (JsonNode story : loadVectors("cases")) {
            MemoryCluster cluster = new MemoryCluster();
            List<String> forgetting = new ArrayList<>(List.of("default", "shop", "mail"));
            story.path("keepForever").forEach(name -> forgetting.remove(name.asText()));
            forgetting.forEach(cluster::forgetAfterRetention);
            Map<String, Integer> effects = new HashMap<>();
            for (int number = 0; number < story.path("steps").size(); number++) {
                JsonNode step = story.path("steps").get(number);
                if (step.has("advanceMs")) {
                    cluster.advance(Duration.ofMillis(step.path("advanceMs").asLong()));
                    continue;
                }
                List<String> want =
                        List.of(step.path("ran").asText(), step.path("gets").asText());
                assertEquals(want, runStep(cluster, number, step, effects), story.path("name") + ", step " + number);
            }
        }
    }

    /** Returns whether a call in a new cluster causes a warning. */
    boolean logsWarning(String text, MemoryCluster cluster, Work<Object> work) {
        fixture.logged.clear();
        try (Onced onced = cluster.builder().build()) {
            onced.once(ClientFixture.randomCall(), Object.class, work);
        }
        return fixture.logged.stream().anyMatch(line -> line.contains(text));
    }

    @Test
    void memoryClusterWarnsOfWhatItDoesNotImitate() throws IOException {
        for (JsonNode result : loadVectors("results")) {
            boolean warned = logsWarning("does not redact", new MemoryCluster(), attempt -> result.get("value"));
            assertEquals(result.path("redacted").asBoolean(), warned, result.toString());
        }
        for (int length : List.of(262_142, 262_143)) { // and two quotes
            assertEquals(
                    length > 262_142, logsWarning("NotReplayable", new MemoryCluster(), attempt -> "x".repeat(length)));
        }
        MemoryCluster cluster = new MemoryCluster();
        assertEquals(true, logsWarning("leases never end", cluster, attempt -> {
            cluster.advance(Duration.ofHours(1));
            return 1;
        }));
    }
}
