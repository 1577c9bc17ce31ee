package io.github.onced.txtest;

import io.github.onced.Call;
import io.github.onced.Failed;
import io.github.onced.NotReplayable;
import io.github.onced.Onced;
import io.github.onced.Tx;
import io.github.onced.Unrecorded;
import java.math.BigDecimal;
import java.util.Arrays;
import java.util.List;
import java.util.Map;

/** For shared_test.go of test/system/tx: calls Tx for each key. The test judges the records. */
public final class Shared {
    private static final Map<String, Object> VALUES = Map.of(
            "numbers",
            List.of((1L << 53) + 1, new BigDecimal("0.123456789012345678901"), new BigDecimal("10.0")),
            "text",
            "\0'\"<" + "é".repeat(30_000),
            "tags",
            Map.of("$onced", 1),
            "omitted",
            new Unwritable());

    private Shared() {}

    static final class Unwritable {
        public String getValue() {
            throw new UnsupportedOperationException();
        }
    }

    public static void main(String[] args) {
        try (Onced onced = Onced.builder().endpoints(args[0]).discovery(false).build()) {
            Tx tx = Tx.of(onced, Worker.pool(System.getenv("ONCED_TEST_POSTGRES"), "&currentSchema=gotx"));
            for (String key : Arrays.copyOfRange(args, 1, args.length)) {
                String[] parts = key.split("\\.");
                try {
                    tx.once(Call.key(key).operation("place").request(key), Object.class, connection -> {
                        connection.createStatement().execute("SELECT nextval('runs')");
                        if (parts[0].equals("failed")) {
                            throw new Failed("declined", VALUES.get(parts[1]));
                        }
                        return VALUES.get(parts[1]);
                    });
                } catch (Failed | NotReplayable | Unrecorded expected) {
                    // The test has made the cluster deaf, or the outcome is such.
                }
            }
        }
    }
}
