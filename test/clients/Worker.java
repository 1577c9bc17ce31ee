import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import io.github.onced.Call;
import io.github.onced.Failed;
import io.github.onced.InFlight;
import io.github.onced.NotStarted;
import io.github.onced.Onced;
import io.github.onced.OncedException;
import io.github.onced.Unavailable;
import java.io.IOException;
import java.io.PrintStream;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/** Takes part in the race for keys: java Worker BANK KEYS AT_ONCE. Every third call is asynchronous. */
record Worker(Onced onced, String bank) {
    private static final ObjectMapper JSON = new ObjectMapper().enable(SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS);
    private static final HttpClient HTTP =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    public static void main(String[] args) throws Exception {
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        ExecutorService pool = Executors.newFixedThreadPool(Integer.parseInt(args[2]));
        try (Onced onced = Onced.create()) {
            Worker worker = new Worker(onced, args[0]);
            List<Future<String>> lines = new ArrayList<>();
            for (int i = 0; i < Integer.parseInt(args[1]); i++) {
                int n = i;
                lines.add(pool.submit(() -> n + " " + JSON.writeValueAsString(worker.ending(n))));
            }
            for (Future<String> line : lines) {
                out.println(line.get());
            }
        } finally {
            pool.shutdownNow();
        }
    }

    private Map<String, Object> ending(int n) {
        Call call = Call.key("race-%05d".formatted(n))
                .operation("race")
                .request(Map.of("n", n, "to", "Zoé"))
                .waitFor(Duration.ofMinutes(1));
        while (true) {
            try {
                return Map.of("value", n % 3 == 0 ? later(call, n) : now(call, n));
            } catch (NotStarted | Unavailable | InFlight e) {
                continue; // nothing ran
            } catch (Failed e) {
                return Map.of("failed", e.code(), "response", e.response(Object.class));
            } catch (OncedException e) {
                return Map.of("error", e.code());
            }
        }
    }

    private Object now(Call call, int n) {
        return onced.once(call, Object.class, attempt -> valueOf(ask(n).join()));
    }

    private Object later(Call call, int n) {
        try {
            return onced.onceAsync(call, Object.class, attempt -> ask(n).thenApply(Worker::valueOf))
                    .join();
        } catch (CompletionException e) {
            throw e.getCause() instanceof OncedException cause ? cause : e;
        }
    }

    private CompletableFuture<HttpResponse<byte[]>> ask(int n) {
        HttpRequest request = HttpRequest.newBuilder(URI.create(bank + "/" + n))
                .POST(HttpRequest.BodyPublishers.noBody())
                .build();
        return HTTP.sendAsync(request, HttpResponse.BodyHandlers.ofByteArray());
    }

    private static Object valueOf(HttpResponse<byte[]> response) {
        JsonNode told;
        try {
            told = JSON.readTree(response.body());
        } catch (IOException e) {
            throw new IllegalStateException(e);
        }
        if (told.has("failed")) {
            throw new Failed(told.get("failed").asText(), JSON.convertValue(told.get("response"), Object.class));
        }
        if (told.has("notStarted")) {
            throw new NotStarted();
        }
        if (told.has("broke")) {
            throw new IllegalStateException("broke");
        }
        return JSON.convertValue(told.get("value"), Object.class);
    }
}
