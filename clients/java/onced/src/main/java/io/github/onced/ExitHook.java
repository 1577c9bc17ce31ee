package io.github.onced;

/** Runs a task if the JVM ends while it is on. The task must write to standard error, because logging may be shut down. */
final class ExitHook {
    private final Thread thread;
    private boolean on;

    ExitHook(String name, Runnable task) {
        thread = new Thread(task, name);
    }

    synchronized void set(boolean wanted) {
        if (wanted == on) {
            return;
        }
        on = wanted;
        try {
            if (wanted) {
                Runtime.getRuntime().addShutdownHook(thread);
            } else {
                Runtime.getRuntime().removeShutdownHook(thread);
            }
        } catch (IllegalStateException | IllegalArgumentException e) {
            // The JVM is ending already.
        }
    }
}
