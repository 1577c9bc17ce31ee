package io.github.onced;

/** The base class of all errors of a guarded call. Bad arguments cause an {@link IllegalArgumentException} instead. */
public abstract class OncedException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    private final String code;
    private final String key;

    OncedException(String code, String key, String message, Throwable cause) {
        super(key == null ? message : key + ": " + message, cause);
        this.code = code;
        this.key = key;
    }

    /** Returns the error code: one of the API's, or that of a {@link Failed}. */
    public String code() {
        return code;
    }

    /**
     * Returns the key of the call that threw this error, or null if your own code made it. Only a {@link NotStarted} or
     * {@link Failed} without a key settles a key: one with a key comes from a nested call, and says nothing about the
     * rest of the work.
     */
    public String key() {
        return key;
    }
}
