package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** ONCED_NAMESPACE is not obeyed, so a client that would ignore it is not built. */
class NamespaceVariableTest {
    static Onced.Builder builderWithVariable(String value) {
        return new Onced.Builder(Map.of("ONCED_NAMESPACE", value)).endpoints(MemoryNamespace.ENDPOINT);
    }

    @Test
    void aClientThatWouldIgnoreTheVariableFails() {
        String message = assertThrows(IllegalArgumentException.class, builderWithVariable("shop")::build)
                .getMessage();
        assertTrue(message.contains("ONCED_NAMESPACE") && message.contains("namespace(\"default\")"), message);
    }

    @ParameterizedTest
    @CsvSource({"shop, true", "default, false", "'', false"})
    void anyOtherClientIsBuilt(String variable, boolean named) {
        Onced.Builder builder = builderWithVariable(variable);
        try (Onced onced = (named ? builder.namespace("default") : builder).build()) {
            assertEquals("default", onced.namespace());
        }
    }
}
