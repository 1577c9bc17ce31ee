import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.onced.Call;
import io.github.onced.Failed;
import io.github.onced.NotStarted;
import io.github.onced.Onced;
import io.github.onced.OncedException;
import java.io.IOException;
import java.math.BigDecimal;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** Reads the steps of replay_test.go, and prints what became of each. */
final class Replay {
    record Step(String key, String value, String work) {}

    record Order(String id, BigDecimal amount, List<String> items, String note, boolean paid) {}

    private Replay() {}

    public static void main(String[] args) throws IOException {
        ObjectMapper json = new ObjectMapper();
        List<Object> reports = new ArrayList<>();
        try (Onced onced = Onced.create()) {
            for (Step step : json.readValue(System.in, Step[].class)) {
                reports.add(take(onced, step));
            }
        }
        json.writeValue(System.out, reports);
    }

    private static Object valueOf(String name) {
        return switch (name) {
            case "nothing" -> null;
            case "numbers" ->
                new double[] {
                    0,
                    1,
                    -10,
                    0.1,
                    0.1 + 0.2,
                    1e-6,
                    1e-7,
                    1e20,
                    1e21,
                    2e23,
                    Double.MIN_VALUE,
                    Double.MAX_VALUE,
                    (1L << 53) - 1
                };
            case "long", "long-request" -> (1L << 53) + 1;
            case "text" -> "\0\037\177\"\\/<>&\b\t\n é e\u0301 \u2028 😀 \ufeff\uffff";
            case "names" -> Map.of("\uff61", 1, "😀", 2, "", 3, "a", 4, "B", 5, "10", 6, "9", 7);
            case "order" -> new Order("7001", new BigDecimal("10.50"), List.of("b", "a"), null, true);
            case "zero-request" -> -0.0;
            case "set-request" -> Set.of(9, 10, "a");
            case "bytes-request" -> new byte[] {0, 1, 2, 3, 4, 5, 6, 7, 8, 9};
            default -> throw new IllegalArgumentException(name);
        };
    }

    private static Map<String, Object> take(Onced onced, Step step) {
        Object request = valueOf(step.value());
        Object result = step.value().endsWith("-request") ? "done" : request;
        Class<?> type = result == null || result instanceof Map ? Object.class : result.getClass();
        Call call = Call.key(step.key()).operation("replay").request(request).redriveFor(Duration.ofHours(1));
        return take(onced, call, step.work(), type, result);
    }

    private static <T> Map<String, Object> take(Onced onced, Call call, String work, Class<T> type, Object result) {
        Map<String, Object> report = new HashMap<>();
        try {
            T value = onced.once(call, type, attempt -> {
                report.put("effectId", attempt.effectId());
                return switch (work) {
                    case "return" -> type.cast(result);
                    case "fail" -> throw new Failed("declined", result);
                    case "release" -> throw new NotStarted();
                    default -> throw new IOException("broke");
                };
            });
            report.put("ending", Collections.singletonMap("value", value));
        } catch (Failed e) {
            report.put("ending", Map.of("failed", e.code(), "response", e.response(type)));
        } catch (OncedException e) {
            report.put("ending", Map.of("error", e.code()));
        }
        return report;
    }
}
