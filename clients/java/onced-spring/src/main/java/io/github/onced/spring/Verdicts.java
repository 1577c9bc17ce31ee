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
    private static final AtomicLong CLOCK = new AtomicLong();
    private static final ReferenceQueue<Throwable> COLLECTED = new ReferenceQueue<>();
    private static final Map<Thrown, Recorded> RECORDED = new ConcurrentHashMap<>();

    /** The error must not refer to the exception, or neither would ever be collected. */
    private record Recorded(OncedException error, long at) {}

    private final Map<Class<?>, Boolean> isFinal = new HashMap<>();

    Verdicts(Once once) {
        for (Class<?> type : once.failedFor()) {
            add(type, true);
        }
        for (Class<?> type : once.notStartedFor()) {
            add(type, false);
        }
    }

    private void add(Class<?> type, boolean failed) {
        if (OncedException.class.isAssignableFrom(type)) {
            throw new IllegalArgumentException(
                    "failedFor and notStartedFor never match onced's own errors: remove " + type.getSimpleName());
        }
        if (isFinal.computeIfAbsent(type, unused -> failed) != failed) {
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
        return causes(thrown)
                .map(cause -> errorSince(0, cause))
                .filter(Objects::nonNull)
                .findFirst();
    }

    /** Returns the verdict for an exception in a call that began at this moment, or null if there is none. */
    OncedException of(Throwable thrown, long began) {
        if (thrown == null || isFinal.isEmpty() || causes(thrown).anyMatch(cause -> errorSince(began, cause) != null)) {
            return null; // what a nested call throws says nothing about the rest of the method
        }
        for (Class<?> type = thrown.getClass(); type != null; type = type.getSuperclass()) {
            if (isFinal.containsKey(type)) {
                return isFinal.get(type)
                        ? new Failed(thrown.getClass().getSimpleName())
                        : new NotStarted("the work did not start: " + thrown);
            }
        }
        return null;
    }

    /** An exception that is a constant may have been recorded by an earlier call. */
    private static OncedException errorSince(long moment, Throwable thrown) {
        if (thrown instanceof OncedException error) {
            return error;
        }
        Recorded recorded = RECORDED.get(new Thrown(thrown, null));
        return recorded != null && recorded.at() > moment ? recorded.error() : null;
    }

    static long now() {
        return CLOCK.get();
    }

    static void remember(Throwable thrown, OncedException error) {
        for (Reference<?> gone = COLLECTED.poll(); gone != null; gone = COLLECTED.poll()) {
            RECORDED.remove(gone);
        }
        RECORDED.put(new Thrown(thrown, COLLECTED), new Recorded(error, CLOCK.incrementAndGet()));
    }

    static Stream<Throwable> causes(Throwable thrown) {
        return Stream.iterate(thrown, Objects::nonNull, Throwable::getCause).limit(100); // they can form a circle
    }

    /** Compares by identity, because exceptions of Kotlin may be equal. */
    private static final class Thrown extends WeakReference<Throwable> {
        private final int hash;

        Thrown(Throwable thrown, ReferenceQueue<Throwable> queue) {
            super(thrown, queue);
            hash = System.identityHashCode(thrown);
        }

        @Override
        public boolean equals(Object other) {
            return this == other || other instanceof Thrown that && get() != null && get() == that.get();
        }

        @Override
        public int hashCode() {
            return hash;
        }
    }
}
