package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.io.IOException;
import java.util.Map;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The digestVersion of a claim that follows a release, by the rule of grantClaim in fsm/reserve.go. */
class MemoryDigestVersionTest {
    private static final String KEY = "order-0001";

    private final MemoryNamespace namespace = new MemoryNamespace(0);

    @ParameterizedTest
    @CsvSource({
        // first version, unbound, redrivable, next version, next digest, next operation, recorded version
        "0, false, false, 2, same,  pay,    0",
        "2, false, false, 0, same,  pay,    0",
        "2, false, false, 2, same,  pay,    2",
        "0, true,  false, 2, same,  pay,    2",
        "0, true,  true,  2, same,  pay,    0",
        "0, true,  true,  2, same,  refund, 0",
        "0, true,  true,  2, other, pay,    2"
    })
    void theLowerVersionStaysWhileTheDigestMayBeAdopted(
            int first, boolean unbound, boolean redrivable, int next, String digest, String operation, int recorded)
            throws IOException {
        ObjectNode claim = call().put("requestHash", "same").put("operation", "pay");
        JsonNode grant = send("reserve", first, redrivable ? claim.put("redriveFor", "60000ms") : claim);
        ObjectNode release = call().set("token", grant.get("token"));
        send("release", first, unbound ? release.put("unbound", true) : release);
        send("reserve", next, call().put("requestHash", digest).put("operation", operation));

        JsonNode record = send(KEY, next, null);
        assertEquals(2, record.path("attempt").asInt());
        assertEquals(recorded, record.path("digestVersion").asInt());
    }

    private static ObjectNode call() {
        return Json.newObject().put("key", KEY);
    }

    private JsonNode send(String path, int version, JsonNode body) throws IOException {
        Map<String, String> headers = Map.of(Digest.VERSION_HEADER, String.valueOf(version));
        return Json.read(namespace
                .sendBlocking("/" + path, headers, body == null ? null : body.toString())
                .text());
    }
}
