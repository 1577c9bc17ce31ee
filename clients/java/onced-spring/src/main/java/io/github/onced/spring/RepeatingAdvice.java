package io.github.onced.spring;

import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** What is known of advice that could enter a {@link Once} method more than once under one claim. */
final class RepeatingAdvice {
    private static final Log LOG = LogFactory.getLog(Once.class);

    private final String name;
    private final AtomicBoolean warned = new AtomicBoolean();
    private volatile boolean present;

    RepeatingAdvice(String name) {
        this.name = name;
    }

    /** Notes that there is such advice. A method without any does not pay for a copy of its arguments. */
    void markPresent() {
        present = true;
    }

    boolean isPresent() {
        return present;
    }

    void warnOnceOfRepeatedCall() {
        if (!warned.getAndSet(true)) {
            LOG.warn(name + ": advice inside the claim has called the method again with equal arguments, and has got"
                    + " the first result. If that call was work of its own, it was skipped: move the advice's loop into"
                    + " the method. If it was a repeat, end this warning by giving the advice a lower order than"
                    + " transactions");
        }
    }
}
