package io.github.onced;

/** The key is too old to run or to be replayed. Without a {@link #verdict}, its work may never have run. */
public final class Expired extends Refused {
    private static final long serialVersionUID = 1L;

    Expired(Problem problem, Throwable cause) {
        super(problem, cause);
    }
}
