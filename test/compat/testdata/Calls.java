import io.github.onced.Call;
import io.github.onced.Conflict;
import io.github.onced.Failed;
import io.github.onced.NotStarted;
import io.github.onced.Onced;
import io.github.onced.ResultType;
import io.github.onced.Uncertain;
import java.io.PrintStream;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;

/**
 * A program of 0.2.0. For each argument, it makes the calls that calls.py or calls.mjs makes with that RUN. It prints
 * "ran" for each effect, and what each call gave: Calls.txt.
 */
record Calls(Onced onced, String run) {
    private static final PrintStream OUT = new PrintStream(System.out, true, StandardCharsets.UTF_8);

    record Order(String id, double amount, List<Object> items) {}

    record Receipt(BigDecimal amount, List<Object> items) {}

    public static void main(String[] args) {
        try (Onced onced = Onced.builder().namespace("default").build()) {
            for (String run : args) {
                OUT.println("# " + run);
                new Calls(onced, run).all();
            }
        }
    }

    private boolean python() {
        return run.contains("python");
    }

    private void all() {
        Map<String, Object> item = new HashMap<>(Collections.singletonMap("b", null));
        item.put("a", true);
        Object order = python()
                ? new Order("7001", 10.0, List.of(1, item))
                : Map.of("amount", new BigDecimal("10.50"), "currency", "€", "due", "1970-01-01T00:00:00.000Z");
        show("committed", order);
        show("committed", "another order");
        for (String name : List.of("failed", "uncertain", "found", "released")) {
            show(name, null);
        }
        if (python()) {
            Call refund = Call.key(run, "async").operation("refund").request(Map.of("amount", 7));
            CompletableFuture<Integer> amount = onced.onceAsync(refund, Integer.class, attempt -> {
                OUT.println("ran");
                return CompletableFuture.completedFuture(7);
            });
            OUT.println("async " + amount.join());
        } else {
            onced.once(Call.key(run, "no-result"), Void.class, attempt -> {
                OUT.println("ran");
                return null;
            });
        }
    }

    private void show(String name, Object order) {
        Map<String, Object> request = new HashMap<>(Map.of("name", name));
        if (python() || order != null) {
            request.put("order", order);
        }
        if (python()) {
            request.put("currency", "€");
        }
        Call call = Call.key(run, name).operation("charge").request(request);
        try {
            Object result = name.equals("found")
                    ? onced.once(call, Object.class, attempt -> charge(name))
                    : onced.once(call, Receipt.class, attempt -> charge(name));
            OUT.println(name + " " + result);
        } catch (Failed e) {
            OUT.println(name + " " + e.code() + " " + e.response(new ResultType<Map<String, String>>() {}));
        } catch (Uncertain e) {
            if (name.equals("found")) {
                onced.commit(e.key(), e.token().orElseThrow(), "in the statement");
                show(name, null);
            } else {
                OUT.println(
                        name + " " + onced.get(call.storedKey()).orElseThrow().status());
            }
        } catch (Conflict | NotStarted e) {
            OUT.println(name + " " + e.getClass().getSimpleName());
        }
    }

    private static Receipt charge(String name) throws TimeoutException {
        if (name.equals("released")) {
            throw new NotStarted();
        }
        OUT.println("ran");
        return switch (name) {
            case "failed" -> throw new Failed("declined", Map.of("reason", "limit"));
            case "uncertain", "found" -> throw new TimeoutException();
            default -> new Receipt(new BigDecimal("10.5"), Arrays.asList(1, "é", null));
        };
    }
}
