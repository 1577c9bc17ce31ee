package io.github.onced;

/** The work failed for good. Every caller gets this error, and the work does not run again. */
public final class Failed extends OncedException {
    private static final long serialVersionUID = 1L;

    /** What the work gave as its response: any value, an {@link EncodedResult}, or null for none. */
    final transient Object givenResponse;

    final boolean allAttempts;
    private final boolean replayed;
    private final transient ResultEncoding results;

    /** The code is recorded. It has 1 to 128 printable ASCII characters; any other is recorded as "failed". */
    public Failed(String code) {
        this(code, null, null);
    }

    /** The cause is not recorded. */
    public Failed(String code, Throwable cause) {
        this(code, null, cause);
    }

    /** The response is recorded as JSON, and every caller can read it. */
    public Failed(String code, Object response) {
        this(code, response, null);
    }

    /** The response is recorded, and the cause is not. */
    public Failed(String code, Object response, Throwable cause) {
        this(null, code, response, cause, false, false, null);
    }

    Failed(
            String key,
            String code,
            Object givenResponse,
            Throwable cause,
            boolean allAttempts,
            boolean replayed,
            ResultEncoding results) {
        super(code != null && code.matches("[ -~]{1,128}") ? code : "failed", key, "failed with " + code, cause);
        this.givenResponse = givenResponse;
        this.allAttempts = allAttempts;
        this.replayed = replayed;
        this.results = results;
    }

    /**
     * Returns a copy that holds for every attempt with this {@link Attempt#effectId}, because the receiver has stored
     * the failure. Without this, a failure in a redrive leaves the key uncertain: an earlier attempt may have succeeded.
     */
    public Failed allAttempts() {
        return new Failed(key(), code(), givenResponse, getCause(), true, replayed, results);
    }

    /** Returns whether an earlier attempt has failed, and nothing ran now. */
    public boolean replayed() {
        return replayed;
    }

    /** Returns the recorded response, or null if there is none. */
    public <T> T response(Class<T> type) {
        return response(ResultType.of(type));
    }

    /** Returns the recorded response, or null if there is none. */
    @SuppressWarnings("unchecked")
    public <T> T response(ResultType<T> type) {
        if (givenResponse instanceof EncodedResult recorded) {
            return recorded.json() == null
                    ? (T) recorded.value()
                    : (T) results.decode(key(), recorded.json(), type.type());
        }
        return (T) givenResponse;
    }
}
