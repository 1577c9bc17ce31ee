import io.github.onced.Attempt;
import io.github.onced.Call;
import io.github.onced.InFlight;
import io.github.onced.Onced;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;

/** One Java client under the load that does not wait. internal/lab/surge/program.go describes the input and the output. */
final class Callers {
    private static final CompletableFuture<Void> FINISHED = new CompletableFuture<>();

    private Callers() {}

    public static void main(String[] args) throws IOException {
        Onced onced = Onced.builder()
                .endpoints(System.getenv("ONCED_ENDPOINTS").split(","))
                .namespace(System.getenv("SURGE_NAMESPACE"))
                .budget(Duration.ofSeconds(3))
                .build();
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        System.out.println("ready");
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            if (line.equals("finish")) {
                FINISHED.complete(null);
            } else {
                answer(onced, line.split(" "));
            }
        }
        System.exit(0);
    }

    private static void answer(Onced onced, String[] fields) {
        String id = fields[0];
        long milliseconds = Long.parseLong(fields[3]);
        long wait = Long.parseLong(fields[4]);
        long lease = Long.parseLong(fields[5]);
        Call call = Call.key(fields[2]).operation("order");
        if (wait > 0) {
            call = call.waitFor(Duration.ofMillis(wait));
        }
        if (lease > 0) {
            call = call.lease(Duration.ofMillis(lease));
        }
        long began = System.currentTimeMillis() * 1000;
        onced.onceAsync(call, String.class, attempt -> work(id, attempt, milliseconds, lease > 0))
                .whenComplete((response, error) -> reply(id, began, response, error));
    }

    private static CompletableFuture<String> work(String id, Attempt attempt, long milliseconds, boolean isJob) {
        System.out.println("ran " + id + " " + attempt.key());
        String response = "0".repeat(62 - id.length()) + id;
        if (!isJob) {
            return new CompletableFuture<String>().completeOnTimeout(response, milliseconds, TimeUnit.MILLISECONDS);
        }
        return CompletableFuture.anyOf(FINISHED, attempt.whenLost().toCompletableFuture())
                .thenApply(ended -> {
                    if (attempt.lost()) {
                        System.out.println("lost " + id);
                    }
                    return response;
                });
    }

    private static void reply(String id, long began, String response, Throwable error) {
        if (error == null) {
            System.out.println("done " + id + " " + began + " " + response);
            return;
        }
        Throwable cause = error instanceof CompletionException ? error.getCause() : error;
        String outcome = cause instanceof InFlight ? "inflight" : "failed";
        System.out.println(
                outcome + " " + id + " " + began + " " + cause.toString().replace('\n', ' '));
    }
}
