package io.github.onced;

/** Another call is doing the work. Call again later, or with {@link Call#waitFor}. */
public final class InFlight extends Refused {
    private static final long serialVersionUID = 1L;

    InFlight(Problem problem, Throwable cause) {
        super(problem, cause);
    }
}
