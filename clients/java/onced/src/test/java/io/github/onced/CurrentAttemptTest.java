package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.junit.jupiter.api.Test;

/** No thread keeps an attempt after its work. */
class CurrentAttemptTest {
    static void assertHasNoAttempt(ExecutorService pool) {
        ExecutionException error = assertThrows(ExecutionException.class, pool.submit(Attempt::current)::get);
        assertInstanceOf(IllegalStateException.class, error.getCause());
    }

    @Test
    void aThreadOfAPoolNeitherInheritsNorKeepsAnAttempt() throws Exception {
        try (ExecutorService pool = Executors.newSingleThreadExecutor();
                Onced onced = Onced.builder().inMemory(true).executor(pool).build()) {
            String key = onced.once(Call.key("order-0001"), String.class, attempt -> {
                assertHasNoAttempt(pool); // its thread starts here
                return pool.submit(attempt::key).get();
            });
            assertEquals("order-0001", key);
            assertThrows(IllegalStateException.class, Attempt::current);

            Work<CompletableFuture<String>> work = attempt ->
                    CompletableFuture.completedFuture(Attempt.current().key());
            assertEquals(
                    "order-0002",
                    onced.onceAsync(Call.key("order-0002"), String.class, work).get());
            assertHasNoAttempt(pool);
        }
    }
}
