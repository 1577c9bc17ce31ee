package io.github.onced;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.github.onced.test.DevCluster;
import java.net.SocketTimeoutException;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.UUID;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** An unsettled record names its request. */
@Timeout(300)
class KeyRecordTest {
    @RegisterExtension
    static final DevCluster cluster = DevCluster.start();

    final ClientFixture rig = new ClientFixture(ClientFixture.patient(cluster.builder()));
    final String sent = "mail:ada@example.com é " + UUID.randomUUID();

    @AfterEach
    void close() {
        rig.close();
    }

    static KeyRecord whileItRuns(Onced onced, Call call) {
        return onced.once(
                call, KeyRecord.class, attempt -> onced.get(attempt.key()).orElseThrow());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void anUncertainRecordHasTheKeyTheIdAndTheTypeOfTheError(boolean inMemory) throws Exception {
        try (Onced onced =
                ClientFixture.patient(cluster.builder()).inMemory(inMemory).build()) {
            Call call = Call.key(sent).keepSentKey(true).correlationId("req-7");
            Uncertain doubt = assertThrows(
                    Uncertain.class,
                    () -> onced.once(call, Void.class, attempt -> {
                        throw new IllegalStateException("card 4242", new SocketTimeoutException("card 4242"));
                    }));
            ClientFixture.until(
                    "doubted", () -> ClientFixture.status(onced, call).equals("uncertain"));
            KeyRecord record = onced.get(call.storedKey()).orElseThrow();
            assertEquals(Optional.of(sent), record.sentKey());
            assertEquals(Optional.of("req-7"), record.correlationId());
            String reason = record.doubtReason().orElseThrow();
            assertTrue(reason.matches(".*IllegalStateException.*SocketTimeoutException"), reason);
            assertFalse(record.json().contains("card"), record.json());
            assertFalse(doubt.getMessage().contains("ada@") || rig.told("ada@"));
            onced.commit(doubt.key(), doubt.token().orElseThrow(), 1);
            assertEquals(
                    Optional.empty(), onced.get(call.storedKey()).orElseThrow().sentKey());
        }
    }

    @Test
    void theKeyIsSentOnlyIfItIsWantedAndADigest() {
        for (Call call : List.of(Call.key(sent), ClientFixture.call().keepSentKey(true))) {
            rig.onced.once(call, Integer.class, attempt -> 1);
        }
        assertTrue(rig.sent.stream().noneMatch(request -> request.body().contains("sentKey")));
    }

    @Test
    void aLongKeyIsCutBetweenCharacters() {
        String start = "😀".repeat(255);
        KeyRecord record = whileItRuns(rig.onced, Call.key(start + sent).keepSentKey(true));
        assertEquals(Optional.of(start), record.sentKey());
        assertTrue(rig.sent.get(0).body().contains("\"" + start + "\""));
    }

    @Test
    void anInvalidIdIsRefusedAtOnce() {
        for (String id : List.of("", "a\nb", "é", "x".repeat(129))) {
            assertThrows(
                    IllegalArgumentException.class, () -> ClientFixture.call().correlationId(id));
        }
    }

    /** Refuses the first of these fields that a reserve has, as an older node does. */
    void refuse(String... fields) {
        rig.network = request -> {
            for (String field : fields) {
                if (request.body().contains("\"" + field + "\"")) {
                    String detail = "body: " + field + " is not a member of this request";
                    return ClientFixture.reply(
                            400, "{\"status\":400,\"code\":\"invalid_request\",\"detail\":\"" + detail + "\"}");
                }
            }
            return request.pass();
        };
    }

    @Test
    void anOlderNodeCostsOnlyTheSentKeyAndIsRemembered() {
        refuse("sentKey");
        for (int i = 0; i < 2; i++) {
            Call call = Call.key(sent, i).keepSentKey(true).redriveFor(Duration.ofHours(1));
            assertTrue(whileItRuns(rig.onced, call).json().contains("redriveUntil"));
        }
        assertEquals(3, rig.count("reserve"));
        assertEquals(List.of(), rig.logged);
        rig.network = ClientFixture.Sent::pass;
        rig.onced.cluster.sentKeyUnsupportedUntil -= ClusterClient.MISSING_FEATURE_CACHE_MS;
        assertEquals(
                Optional.of(sent),
                whileItRuns(rig.onced, Call.key(sent).keepSentKey(true)).sentKey());
    }

    @ParameterizedTest
    @ValueSource(strings = {"redriveFor", "redriveFor sentKey", "sentKey redriveFor"})
    void eachFieldIsLeftOutOnlyIfItIsRefused(String fields) {
        refuse(fields.split(" "));
        KeyRecord record =
                whileItRuns(rig.onced, Call.key(sent).keepSentKey(true).redriveFor(Duration.ofHours(1)));
        assertEquals(!fields.contains("sentKey"), record.sentKey().isPresent());
    }
}
