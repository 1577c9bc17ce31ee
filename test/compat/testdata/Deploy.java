import io.github.onced.Call;
import io.github.onced.Conflict;
import io.github.onced.Onced;

/** A program of 0.3.0, before and after a deploy that renames an operation and adds a field. */
final class Deploy {
    record FormerOrder(int amount) {}

    record Order(int amount, String coupon) {}

    public static void main(String[] args) {
        try (Onced onced = Onced.builder().namespace("default").build()) {
            Call call = Call.key(System.getenv("RUN"), "7001");
            if (System.getenv("DEPLOY").equals("before")) {
                show(onced, call.operation("charge").request(new FormerOrder(10)));
                return;
            }
            Call pay = call.operation("pay").formerOperations("charge");
            show(onced, pay.request(new Order(10, null)));
            show(onced, pay.request(new Order(10, "spring")));
        }
    }

    private static void show(Onced onced, Call call) {
        try {
            Integer amount = onced.once(call, Integer.class, attempt -> {
                System.out.println("ran");
                return 10;
            });
            System.out.println(amount);
        } catch (Conflict e) {
            System.out.println("conflict");
        }
    }
}
