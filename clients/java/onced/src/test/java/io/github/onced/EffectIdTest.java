package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;

/** The effect id with a suffix. */
class EffectIdTest {
    @Test
    void nothingComesBetweenTheIdAndItsSuffix() {
        try (Onced onced = Onced.builder().inMemory(true).build()) {
            List<String> ids = onced.once(
                    ClientFixture.randomCall().redriveFor(Duration.ofHours(1)),
                    new ResultType<List<String>>() {},
                    attempt -> List.of(attempt.effectId(), attempt.effectIdWith(""), attempt.effectIdWith("-mail")));
            assertEquals(List.of(ids.get(0), ids.get(0), ids.get(0) + "-mail"), ids);
        }
    }

    @Test
    void withoutAnIdTheKeyIsNotReleased() {
        try (Onced onced = Onced.builder().inMemory(true).build()) {
            Uncertain error = assertThrows(
                    Uncertain.class,
                    () -> onced.once(
                            ClientFixture.randomCall(), String.class, attempt -> attempt.effectIdWith("-charge")));
            assertInstanceOf(IllegalStateException.class, error.getCause());
        }
    }
}
