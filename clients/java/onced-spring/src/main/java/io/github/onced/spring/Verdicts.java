package io.github.onced.spring;

import io.github.onced.Failed;
import io.github.onced.NotStarted;
import io.github.onced.OncedException;
import java.lang.ref.Reference;
import java.lang.ref.ReferenceQueue;
import java.lang.ref.WeakReference;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Stream;

/** Turns the application's exceptions into verdicts, by {@link Once#failedFor} and {@link Once#notStartedFor}. */
public final class Verdicts {
    private static final AtomicLong SEQUENCE = new AtomicLong();
    private static final ReferenceQueue<Throwable> COLLECTED = new ReferenceQueue<>();
    private static final Map<WeakExceptionKey, RecordedVerdict> RECORDED = new ConcurrentHashMap<>();

    /** The error must not refer to the exception, or neither would ever be collected. */
    private record RecordedVerdict(OncedException error, long sequenceNumber) {}

    private final Map<Class<?>, Boolean> meansFailed = new HashMap<>();

    Verdicts(Once once) {
        for (Class<?> type : once.failedFor()) {
            registerExceptionType(type, true);
        }
        for (Class<?> type : once.notStartedFor()) {
            registerExceptionType(type, false);
        }
    }

    private void registerExceptionType(Class<?> type, boolean failed) {
        if (OncedException.class.isAssignableFrom(type)) {
            throw new IllegalArgumentException(
                    "failedFor and notStartedFor never match onced's own errors: remove " + type.getSimpleName());
        }
        if (meansFailed.computeIfAbsent(type, unused -> failed) != failed) {
            throw new IllegalArgumentException(
                    type.getSimpleName() + " is in both failedFor and notStartedFor: remove it from one");
        }
    }

    /**
     * Returns the outermost error of onced among an exception and its causes. An exception that a {@link Once} method
     * has thrown for {@code failedFor} or {@code notStartedFor} counts as the {@link Failed} or {@link NotStarted} that
     * was recorded for it.
     */
    public static Optional<OncedException> behind(Throwable thrown) {
        return causeChain(thrown)
                .map(cause -> errorRecordedSince(0, cause))
                .filter(Objects::nonNull)
                .findFirst();
    }

    /** Returns the verdict for an exception in a call that began at this moment, or null if there is none. */
    OncedException mapToFailedOrNotStarted(Throwable thrown, long began) {
        if (thrown == null
                || meansFailed.isEmpty()
                || causeChain(thrown).anyMatch(cause -> errorRecordedSince(began, cause) != null)) {
            return null; // what a nested call throws says nothing about the rest of the method
        }
        for (Class<?> type = thrown.getClass(); type != null; type = type.getSuperclass()) {
            if (meansFailed.containsKey(type)) {
                return meansFailed.get(type)
                        ? new Failed(thrown.getClass().getSimpleName())
                        : new NotStarted("the work did not start: " + thrown);
            }
        }
        return null;
    }

    /** An exception that is a constant may have been recorded by an earlier call. */
    private static OncedException errorRecordedSince(long moment, Throwable thrown) {
        if (thrown instanceof OncedException error) {
            return error;
        }
        RecordedVerdict recorded = RECORDED.get(new WeakExceptionKey(thrown, null));
        return recorded != null && recorded.sequenceNumber() > moment ? recorded.error() : null;
    }

    static long currentSequenceNumber() {
        return SEQUENCE.get();
    }

    static void rememberForException(Throwable thrown, OncedException error) {
        for (Reference<?> gone = COLLECTED.poll(); gone != null; gone = COLLECTED.poll()) {
            RECORDED.remove(gone);
        }
        RECORDED.put(new WeakExceptionKey(thrown, COLLECTED), new RecordedVerdict(error, SEQUENCE.incrementAndGet()));
    }

    static Stream<Throwable> causeChain(Throwable thrown) {
        return Stream.iterate(thrown, Objects::nonNull, Throwable::getCause).limit(100); // they can form a circle
    }

    /** Compares by identity, because exceptions of Kotlin may be equal. */
    private static final class WeakExceptionKey extends WeakReference<Throwable> {
        private final int hash;

        WeakExceptionKey(Throwable thrown, ReferenceQueue<Throwable> queue) {
            super(thrown, queue);
            hash = System.identityHashCode(thrown);
        }

        @Override
        public boolean equals(Object other) {
            return this == other || other instanceof WeakExceptionKey that && get() != null && get() == that.get();
        }

        @Override
        public int hashCode() {
            return hash;
        }
    }
}
