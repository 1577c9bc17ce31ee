package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Map;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** ONCED_NAMESPACE is not obeyed, and a warning says so. */
class NamespaceVariableTest {
    @ParameterizedTest
    @CsvSource({"shop, false, 1", "shop, true, 0", "default, false, 0"})
    void aClientWithoutANamespaceWarns(String variable, boolean named, int warnings) {
        Onced.Builder builder =
                new Onced.Builder(Map.of("ONCED_NAMESPACE", variable)).endpoints(MemoryNamespace.ENDPOINT);
        try (ClientFixture fixture =
                        new ClientFixture(Onced.builder().endpoints(MemoryNamespace.ENDPOINT)); // only for its log
                Onced onced = (named ? builder.namespace("default") : builder).build()) {
            assertEquals("default", onced.namespace());
            assertEquals(
                    warnings,
                    fixture.logged.stream()
                            .filter(line -> line.contains("ONCED_NAMESPACE"))
                            .count());
        }
    }
}
