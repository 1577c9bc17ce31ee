package io.github.onced;

/**
 * The work certainly did not start and will not, so the next call runs it. A refused connection is such a case; a
 * timeout after sending is not.
 */
public final class NotStarted extends OncedException {
    private static final long serialVersionUID = 1L;
    private static final String MESSAGE = "the work did not start: the next call runs it";

    final boolean unbound;

    /** Says that the work did not start. */
    public NotStarted() {
        this(MESSAGE, null);
    }

    /** Says why the work did not start. */
    public NotStarted(String message) {
        this(message, null);
    }

    /** Says why the work did not start. */
    public NotStarted(Throwable cause) {
        this(MESSAGE + " (" + cause + ")", cause);
    }

    /** Says why the work did not start. */
    public NotStarted(String message, Throwable cause) {
        this(null, message, cause, false);
    }

    NotStarted(String key, String message, Throwable cause, boolean unbound) {
        super("not_started", key, message, cause);
        this.unbound = unbound;
    }

    /**
     * Returns a copy that also lets the next call use the key for another request. It is for a request that was refused
     * without any effect, for example because its card was declined or its caller was not signed in.
     */
    public NotStarted unbound() {
        return new NotStarted(key(), getMessage(), getCause(), true);
    }
}
