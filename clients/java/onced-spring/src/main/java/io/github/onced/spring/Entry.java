package io.github.onced.spring;

import io.github.onced.Failed;
import io.github.onced.NotStarted;
import io.github.onced.OncedException;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.concurrent.CompletableFuture;
import org.aopalliance.intercept.MethodInterceptor;
import org.aopalliance.intercept.MethodInvocation;
import org.springframework.aop.ProxyMethodInvocation;

/**
 * Watches the entry into a {@link Once} method under one claim. Advice between the claim and the method may call it
 * again, call it in another thread, or fail before it. So what happened is known only at the method itself.
 */
final class Entry {
    private static final String ATTRIBUTE = Entry.class.getName();

    /** The innermost advice. Clones of an invocation share its attributes, in whichever thread they proceed. */
    static final MethodInterceptor GATE = invocation -> {
        Entry entry = (Entry) ((ProxyMethodInvocation) invocation).getUserAttribute(ATTRIBUTE);
        return entry.enter(AdviceChain.fork(invocation));
    };

    /** An Error, because advice for retries would wait and try again after an exception. No caller gets it. */
    private static final class Barred extends Error {
        private static final long serialVersionUID = 1L;

        Barred(String name, String why) {
            super(name + ": advice inside the claim " + why);
        }
    }

    private enum State {
        OUTSIDE,
        RUNNING,
        ENDED
    }

    private final String name;
    private final Verdicts verdicts;
    private final boolean tx;
    private final RepeatingAdvice repeats;
    private final long began = Verdicts.now();
    private final CompletableFuture<Void> refused = new CompletableFuture<>(); // fails with Barred

    private State state = State.OUTSIDE;
    private Object arguments; // as they were on entry, or null if no advice was expected to repeat it
    private Object value;
    private Throwable thrown;
    private boolean rolledBack;
    private boolean closed;
    private Throwable own; // the exception of the application that the verdict stands for
    private OncedException verdict;

    Entry(String name, Verdicts verdicts, boolean tx, RepeatingAdvice repeats) {
        this.repeats = repeats;
        this.name = name;
        this.verdicts = verdicts;
        this.tx = tx;
    }

    /** Runs the advice and the method, as the work of a guarded call. */
    Object run(MethodInvocation invocation) throws Exception {
        ((ProxyMethodInvocation) invocation).setUserAttribute(ATTRIBUTE, this);
        try {
            Object result = invocation.proceed();
            Futures.await(result, refused); // advice that gets an Error in another thread may never complete its future
            if (refused.isDone()) { // a fallback has answered in place of the method
                throw Futures.failureOf(refused);
            }
            return result;
        } catch (Throwable e) {
            Throwable meaning = close(e);
            if (meaning instanceof Error error) {
                throw error;
            }
            throw meaning instanceof Exception exception ? exception : new UndeclaredThrowableException(meaning);
        }
    }

    private Object enter(MethodInvocation invocation) throws Throwable {
        Object given = repeats.arePossible() ? ArgumentSnapshot.of(invocation.getArguments()) : null;
        synchronized (this) {
            while (state == State.RUNNING && !closed) {
                wait();
            }
            Throwable failure = failure();
            if (state == State.ENDED && failure == null && !rolledBack) {
                if (given == null || !given.equals(arguments)) {
                    repeats.expect(); // in case the advice was added to the running application
                    throw bar("has called the method again with other arguments, and that work was not done. Give the"
                            + " advice a lower order than transactions and each of its calls a key of its own, or"
                            + " move its loop into the method");
                }
                repeats.warn();
                return value;
            }
            boolean again = state == State.ENDED && !tx && verdictOf(failure) instanceof NotStarted;
            if (closed || state != State.OUTSIDE && !again) {
                throw bar("may not run the method again, nor after the claim has ended");
            }
            state = State.RUNNING;
            arguments = given;
            rolledBack = false;
        }
        if (OnceAdvisor.HAS_TRANSACTIONS) {
            OpenTransaction.unlessCommitted(this::rollBack);
        }
        try {
            Object result = invocation.proceed();
            end(result, null);
            return result;
        } catch (Throwable e) {
            end(null, e);
            throw e;
        }
    }

    private Barred bar(String why) {
        Barred refusal = new Barred(name, why);
        refused.completeExceptionally(refusal);
        return refusal;
    }

    private synchronized void end(Object result, Throwable error) {
        state = State.ENDED;
        value = result;
        thrown = error;
        notifyAll();
    }

    private synchronized void rollBack() {
        rolledBack = true;
    }

    /** Returns what the method has thrown or its future has failed with, or else null. */
    private Throwable failure() {
        if (state != State.ENDED) {
            return null;
        }
        return thrown != null ? thrown : Futures.failureOf(value);
    }

    /** Bars the method for all threads, and returns what an error of the advice means for the key. */
    private synchronized Throwable close(Throwable error) {
        closed = true;
        if (state == State.OUTSIDE) {
            if (isVerdict(error)) {
                return error;
            }
            return verdicts.of(error, began) instanceof NotStarted told
                    ? standFor(error, told)
                    : new NotStarted("the method was not entered: " + error, error);
        }
        Throwable failure = failure();
        Throwable reported = refused.isDone() && failure != null ? failure : error;
        // An error that does not come from the method, such as that of an open circuit, says nothing about its work.
        if (failure == null || Verdicts.causes(reported).noneMatch(cause -> cause == failure)) {
            boolean misleads = reported instanceof Barred || reported instanceof NotStarted && isVerdict(reported);
            return misleads
                    ? new IllegalStateException(name + " was entered before its advice threw " + reported)
                    : reported;
        }
        if (isVerdict(reported)) {
            return reported;
        }
        OncedException told = verdicts.of(reported, began);
        return told == null ? reported : standFor(reported, told);
    }

    private OncedException verdictOf(Throwable failure) {
        return isVerdict(failure) ? (OncedException) failure : verdicts.of(failure, began);
    }

    /** One with a key comes from a nested call. */
    private static boolean isVerdict(Throwable error) {
        return (error instanceof NotStarted || error instanceof Failed) && ((OncedException) error).key() == null;
    }

    private OncedException standFor(Throwable exception, OncedException told) {
        own = exception;
        verdict = told;
        return told;
    }

    synchronized boolean hasReturned() {
        return state == State.ENDED && thrown == null;
    }

    /** Returns what the caller gets in place of an error of onced: its own exception, once that verdict is recorded. */
    synchronized Throwable forCaller(OncedException error) {
        if (own == null) {
            return error;
        }
        if (error.getClass() != verdict.getClass() || error instanceof Failed failed && failed.replayed()) {
            error.addSuppressed(own);
            return error;
        }
        Verdicts.remember(own, error);
        return own;
    }
}
