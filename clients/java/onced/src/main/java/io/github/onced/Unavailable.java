package io.github.onced;

/** No node decided in time, so nothing ran. Call again. With the code "wrong_cluster", check the endpoints. */
public final class Unavailable extends Refused {
    private static final long serialVersionUID = 1L;

    Unavailable(Problem problem, Throwable cause) {
        super(problem, cause);
    }
}
