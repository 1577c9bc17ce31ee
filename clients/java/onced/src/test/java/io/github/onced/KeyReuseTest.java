package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.databind.annotation.JsonSerialize;
import io.github.onced.test.DevCluster;
import java.io.IOException;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Random;
import java.util.Set;
import java.util.TreeSet;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;

/**
 * Random pairs of requests share a key. The second is a conflict, or causes a warning, or is a row of "What a guard cannot
 * see". An unchanged retry is always recognised.
 */
@Timeout(600)
class KeyReuseTest {
    static final long SEED = Long.getLong("seed", 67);
    static final int PAIRS = 240;
    static final List<String> STATES = List.of("committed", "released", "redrivable");

    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    final ClientFixture fixture = new ClientFixture(ClientFixture.withLongTimeouts(cluster.builder()));
    final EventLoop loop = new EventLoop();
    final Random random = new Random(SEED);

    @AfterEach
    void close() {
        fixture.close();
    }

    record Capture(String id, int cents) {}

    record Charge(String id, int cents) {}

    record Refund(String id, int cents, String reason) {}

    record Reversal(String id, int cents, String reason, boolean urgent) {}

    sealed interface Entry {}

    record Debit(String id, int cents) implements Entry {}

    record Credit(String id, int cents) implements Entry {}

    record Fee(String id, int cents, String reason) implements Entry {}

    record Ignoring(String id, int cents, @JsonIgnore String reason) {}

    record Masking(
            String id,
            int cents,

            @JsonSerialize(using = RequestInspectorTest.Mask.class)
            String reason) {}

    record Envelope<T>(T payload) {}

    /** All that a request is made of. */
    record Recipe(int kind, int cents, String reason, int wrapper) {
        Object command() {
            return switch (kind) {
                case 0 -> new Capture("a", cents);
                case 1 -> new Charge("a", cents);
                case 2 -> new Refund("a", cents, reason);
                case 3 -> new Reversal("a", cents, reason, false);
                case 4 -> new Debit("a", cents);
                case 5 -> new Credit("a", cents);
                case 6 -> new Fee("a", cents, reason);
                case 7 -> new Ignoring("a", cents, reason);
                default -> new Masking("a", cents, reason);
            };
        }

        Object request() {
            return switch (wrapper) {
                case 0 -> command();
                case 1 -> List.of(command());
                case 2 -> Collections.singletonMap("do", command());
                case 3 -> Set.of(command());
                default -> new Envelope<>(command());
            };
        }
    }

    String randomReason() {
        return random.nextInt(3) > 0 ? null : random.nextBoolean() ? "late" : "broken";
    }

    Recipe mutateRecipe(Recipe first) {
        while (true) {
            Recipe next = switch (random.nextInt(8)) {
                case 0 -> new Recipe(first.kind, 10 * random.nextInt(3), first.reason, first.wrapper);
                case 1, 2 -> new Recipe(first.kind, first.cents, randomReason(), first.wrapper);
                case 3 -> new Recipe(first.kind, first.cents, first.reason, random.nextInt(5));
                default -> new Recipe(random.nextInt(9), first.cents, first.reason, first.wrapper);
            };
            if (!next.request().equals(first.request())) {
                return next;
            }
        }
    }

    /** The row for Java: the requests differ only in a class that is not sealed, and that no type declares. */
    static boolean isDocumentedLimitation(Recipe first, Recipe second) {
        boolean sealed = first.command() instanceof Entry && second.command() instanceof Entry;
        return !sealed
                && !(first.request() instanceof Envelope)
                && first.kind != second.kind
                && Digest.MAPPER.valueToTree(first.request()).equals(Digest.MAPPER.valueToTree(second.request()));
    }

    /** Leaves a new key in this state. */
    static void putKeyInState(Onced onced, Call call, String state) {
        switch (state) {
            case "committed" -> assertEquals("first", onced.once(call, String.class, attempt -> "first"));
            case "released" ->
                assertThrows(
                        NotStarted.class,
                        () -> onced.once(call, String.class, attempt -> {
                            throw new NotStarted();
                        }));
            default ->
                assertThrows(
                        Uncertain.class,
                        () -> onced.once(call, String.class, attempt -> {
                            throw new IOException("timeout");
                        }));
        }
    }

    @Test
    void anotherRequestConflictsWarnsOrIsADocumentedLimitation() {
        Set<String> seen = new TreeSet<>();
        for (int i = 0; i < PAIRS; i++) {
            Recipe first = new Recipe(random.nextInt(9), 10 * random.nextInt(3), randomReason(), random.nextInt(5));
            Recipe second = mutateRecipe(first);
            String state = STATES.get(i % 3);
            Call call = random.nextBoolean()
                    ? ClientFixture.randomCall()
                    : ClientFixture.randomCall().operation("apply");
            call = random.nextInt(4) == 0 ? call.addedFields() : call;
            call = state.equals("redrivable") ? call.redriveFor(Duration.ofHours(1)) : call;
            seen.add(state + " " + outcomeOfKeyReuse(call, state, first, second));
        }
        for (String state : STATES) {
            assertTrue(seen.containsAll(List.of(state + " conflict", state + " refused")), seen.toString());
        }
    }

    String outcomeOfKeyReuse(Call call, String state, Recipe first, Recipe second) {
        String pair = "seed " + SEED + ", " + state + ": " + first.request() + " then " + second.request();
        for (Recipe recipe : List.of(first, second)) {
            if (recipe.kind >= 7 && recipe.reason != null) {
                assertThrows(
                        IllegalArgumentException.class,
                        () -> isAcceptedWithoutConflict(fixture.onced, call.request(recipe.request())),
                        pair);
                return "refused";
            }
        }
        Settings settings = ClientFixture.withLongTimeouts(cluster.builder())
                .discovery(false)
                .buildSettings(false);
        Onced onced =
                new Onced(loop, new Log(), fixture, settings, JacksonCodec.STANDARD, null); // it has not warned yet
        fixture.logged.clear();
        putKeyInState(onced, call.request(first.request()), state);
        String outcome = "conflict";
        if (isAcceptedWithoutConflict(onced, call.request(second.request()))) {
            outcome = fixture.logged.isEmpty() ? "row" : "warning";
            assertTrue(outcome.equals("warning") || isDocumentedLimitation(first, second), pair);
        }
        assertTrue(isAcceptedWithoutConflict(onced, call.request(first.request())), pair);
        return outcome;
    }

    /** A redrive has to wait for its pause, but the record has accepted its request by then. */
    static boolean isAcceptedWithoutConflict(Onced onced, Call call) {
        try {
            onced.once(call, String.class, attempt -> {
                throw new NotStarted();
            });
            return true;
        } catch (NotStarted | InFlight | Uncertain e) {
            return true;
        } catch (Conflict e) {
            return false;
        }
    }
}
