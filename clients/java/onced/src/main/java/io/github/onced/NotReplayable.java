package io.github.onced;

/** The work was done before, but its result was not kept, or cannot be read as the type that was asked for. */
public final class NotReplayable extends OncedException {
    private static final long serialVersionUID = 1L;

    NotReplayable(String key, String why, Throwable cause) {
        super("not_replayable", key, "it was done before, and " + why, cause);
    }
}
