package io.github.onced;

/** Work that is to run once. What it throws decides what becomes of the key: see {@link Onced#once}. */
@FunctionalInterface
public interface Work<T> {
    /** Does the work. */
    T run(Attempt attempt) throws Exception;
}
