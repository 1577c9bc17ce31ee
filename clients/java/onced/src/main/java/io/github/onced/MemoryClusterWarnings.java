package io.github.onced;

import com.fasterxml.jackson.databind.JsonNode;
import java.nio.charset.StandardCharsets;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Pattern;

/** Warns where a namespace in memory does not do what a real one does. */
final class MemoryClusterWarnings {
    private static final int MAX_RESPONSE_BYTES = 256 << 10;
    private static final Set<String> SECRET_NAMES = Set.of(
            "password",
            "passwd",
            "secret",
            "clientsecret",
            "apikey",
            "accesstoken",
            "refreshtoken",
            "privatekey",
            "authorization",
            "cookie",
            "mnemonic",
            "seed");
    private static final Pattern SECRET_SHAPES = Pattern.compile("-----BEGIN [A-Z0-9 ]*PRIVATE KEY"
            + "|(?<!\\p{Alnum})(eyJ[\\w-]*\\.[\\w-]+\\.|gh[a-z]_\\p{Alnum}{16}|sk_(live|test)_\\p{Alnum}"
            + "|(AKIA[A-Z0-9]{16}|S[A-Z2-7]{55})(?!\\p{Alnum}))");

    private final Log log = new Log();

    void warnIfResultTooLargeOrSecret(String operation, JsonNode response) {
        String result = operation.isEmpty() ? "a result" : "the result of " + operation;
        if (response.toString().getBytes(StandardCharsets.UTF_8).length > MAX_RESPONSE_BYTES) {
            log.warnOnce(
                    "the cluster in memory keeps " + result + ", but in a real cluster a retry gets NotReplayable, "
                            + "because it has more than 256 KiB: " + ClusterClient.RESPONSE_LIMIT_ADVICE);
        } else if (hasSecret(response)) {
            log.warnOnce("the cluster in memory does not redact " + result + ", but in a real cluster a retry gets "
                    + "NotReplayable because of its secrets, unless the namespace has --redact false");
        }
    }

    void warnThatLeasesNeverEnd() {
        log.warnOnce("the clock of the cluster in memory has moved while a key was claimed. Its leases never end: "
                + "test the end of a lease with DevCluster");
    }

    /** Follows docs/reference/semantics.md, "Redaction". */
    private static boolean hasSecret(JsonNode value) {
        for (String name : (Iterable<String>) value::fieldNames) {
            boolean empty =
                    value.get(name).isNull() || "".equals(value.get(name).textValue());
            if (!empty && SECRET_NAMES.contains(name.replaceAll("[_-]", "").toLowerCase(Locale.ROOT))) {
                return true;
            }
        }
        for (JsonNode item : value) {
            if (hasSecret(item)) {
                return true;
            }
        }
        return value.isTextual() && SECRET_SHAPES.matcher(value.textValue()).find();
    }
}
