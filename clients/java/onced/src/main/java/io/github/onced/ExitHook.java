package io.github.onced;

/** Runs a task if the JVM ends while it is on. The task must write to standard error, because logging may be shut down. */
final class ExitHook {
    private final Thread thread;
    private boolean enabled;

    ExitHook(String name, Runnable task) {
        thread = new Thread(task, name);
    }

    synchronized void setEnabled(boolean wanted) {
        if (wanted == enabled) {
            return;
        }
        enabled = wanted;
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
