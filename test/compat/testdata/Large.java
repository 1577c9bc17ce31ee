import io.github.onced.Call;
import io.github.onced.NotReplayable;
import io.github.onced.Onced;

/** A program of 0.9.0 whose results have these sizes as JSON. It prints "ran" for each effect, and what it got. */
final class Large {
    public static void main(String[] args) {
        try (Onced onced = Onced.builder().namespace("default").build()) {
            for (int size : new int[] {900_000, 1 << 20, (1 << 20) + 2}) {
                show(onced, size);
            }
        }
    }

    private static void show(Onced onced, int size) {
        String report = "x ".repeat(size / 2 - 1);
        Call call = Call.key(System.getenv("RUN"), String.valueOf(size));
        try {
            String result = onced.once(call.operation("report"), String.class, attempt -> {
                System.out.println("ran");
                return report;
            });
            System.out.println(size + (report.equals(result) ? " whole" : " altered"));
        } catch (NotReplayable e) {
            System.out.println(size + " not replayable");
        }
    }
}
