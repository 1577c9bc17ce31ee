import io.github.onced.Call;
import io.github.onced.Onced;

/** Guards one call. The argument is the version that the client must have. */
public class Charge {
    public static void main(String[] args) {
        if (!Onced.VERSION.equals(args[0])) {
            throw new IllegalStateException("the client has the version " + Onced.VERSION);
        }
        try (Onced onced = Onced.create()) {
            System.out.println(onced.once(Call.key(System.getenv("KEY")), String.class, attempt -> {
                System.out.println("ran");
                return "charged";
            }));
        }
    }
}
