package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class ApiTokenTest {
    private long now;

    private record Step(String saved, String valid, String sent) {}

    @Test
    void aTokenStaysUntilItsSuccessorIsAccepted(@TempDir Path dir) throws Exception {
        Path file = Files.writeString(dir.resolve("token"), "old");
        ApiToken token = new ApiToken(null, file, new Log(), () -> now);
        for (Step step : List.of(
                new Step("n", "old new", "n old old"),
                new Step("ne", "old new", "ne old old"),
                new Step("new", "old", "new old old"),
                new Step("new", "old new", "new new"),
                new Step("new", "old", "new new"),
                new Step("th", "", "th new th th"))) {
            Files.writeString(file, step.saved());
            now += TimeUnit.MINUTES.toNanos(1);
            token.rotateAndCheckIfResendNeeded("another", 401); // so that the file is read now
            List<String> valid = List.of(step.valid().split(" "));
            List<String> sent = new ArrayList<>();
            for (int calls = 0; calls < 2; ) {
                String shown = token.get();
                sent.add(shown);
                if (!token.rotateAndCheckIfResendNeeded(shown, valid.contains(shown) ? 200 : 401)) {
                    calls++;
                }
            }
            assertEquals(step.sent(), String.join(" ", sent));
        }
    }
}
