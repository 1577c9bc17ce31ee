package io.github.onced;

/** The key was used for another request or operation. This is a bug of the caller: do not retry. */
public final class Conflict extends Refused {
    private static final long serialVersionUID = 1L;

    Conflict(Problem problem, Throwable cause) {
        super(problem, cause);
    }
}
